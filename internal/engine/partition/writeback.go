package partition

// writeBackBytes is how much of a journaled log accumulates before the device is asked to write it, so that the log's next
// sync, and all others at that time, have little left to do.
const writeBackBytes = 64 << 10

// writeBackPacer limits write-back to twice the rate of appends. Evenly loaded logs reach writeBackBytes together, and the
// journal's next sync would wait for all of them.
type writeBackPacer struct{ credit int64 }

// due counts bytes appended to a log, and reports whether its pending bytes should be written back now.
func (p *writeBackPacer) due(appended, pending int64) bool {
	p.credit = min(p.credit+2*appended, writeBackBytes)
	if pending < writeBackBytes || p.credit <= 0 {
		return false
	}
	p.credit -= pending
	return true
}

// waitingWriteBackBytes is how much must wait behind a running sync to be written back meanwhile. It is above
// journalLogBytes, so the log's next sync would write these bytes anyway.
const waitingWriteBackBytes = 256 << 10

// writeBackWaitingLocked starts the write-back of a large round that waits for an earlier sync. Otherwise the device would be
// idle while that sync commits and until the next one has queued its pages.
func (s *syncer) writeBackWaitingLocked(r *round) {
	if !s.mu.active || r.bytes-r.writtenBack < waitingWriteBackBytes {
		return
	}
	f := s.flusher
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.closed || s.writingBack.Load() {
		return
	}
	s.writingBack.Store(true)
	r.writtenBack = r.bytes
	f.ended.Go(func() {
		defer s.writingBack.Store(false)
		tail, ok := s.tail()
		if ok && tail.Size > 0 {
			_ = tail.WriteBack() // a hint; the next sync of the file will report errors
		}
	})
}
