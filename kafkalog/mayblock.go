package kafkalog

import "github.com/tidemark-io/tidemark/batch"

// ReadMayBlock reports whether a read from the offset may have to wait for the device. It is false at or above the log
// end, and when everything from the offset on was appended by this process to the active segment and is in the page cache
// or, with DirectIO, in the tail cache. It errs on the side of true, and a concurrent append may make a false result stale.
func (l *Log) ReadMayBlock(offset int64) bool {
	if offset >= l.end.Load() {
		return false
	}
	s := l.view.Load().active()
	if offset < s.base {
		return true
	}
	floor, err := s.floor(offset)
	return err != nil || (floor < max(s.openedAt, s.directEnd.Load()) && !s.cache.Load().Covers(floor))
}

// AppendMayBlock reports whether an append of the given number of bytes, whose newest record has the given timestamp,
// may have to wait for the device: because it would start, set up or write back a segment, or because of a flush policy, preallocation,
// direct I/O, stamps or [EnvOptions].TailBytes. It errs on the side of true, and concurrent appends may make a false result stale.
func (l *Log) AppendMayBlock(bytes int, maxTimestamp int64) bool {
	c := l.config.Load()
	return c.Preallocate || c.DirectIO || l.appendMayBlock(c, batch.Header{Length: int32(bytes - 12), MaxTimestamp: maxTimestamp})
}

// VerbatimAppendMayBlock is [Log.AppendMayBlock] for [Log.AppendVerbatim] of one batch. Preallocation and direct I/O count
// only until the active segment is set up for them, and while the queue of direct writes is full. It is also true when the
// batch starts a leader epoch, may be a retry that has to be looked up in the log, or is a control batch.
func (l *Log) VerbatimAppendMayBlock(b batch.Batch, o AppendOptions) bool {
	h, err := checkAppend(b)
	if err != nil || h.IsControl() || l.startsEpoch(l.epochOf(o)) {
		return true
	}
	_, _, lookup, _ := l.checkNarrow(&h, o.Origin)
	return lookup != nil || l.appendMayBlock(l.config.Load(), h)
}

func (l *Log) appendMayBlock(c *Config, h batch.Header) bool {
	if c.flushesOnAppend() || c.monotonic() {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	h.BaseOffset = l.end.Load()
	active := l.view.Load().active()
	if l.mu.stamps.source != nil || l.mu.frontier > h.BaseOffset || l.unsettled() || active.writeMayBlock(c, h.Size()) {
		return true
	}
	if from, to := l.dueForWriteBack(active, active.size.Load(), int64(h.Size())); from < to {
		return true
	}
	l.beginStage()
	defer l.endStage()
	roll, err := l.mustRoll(c, l.env.nowMs(), &h)
	return roll || err != nil
}

// unsettled reports whether settle has work to do.
func (l *Log) unsettled() bool {
	epochs := l.epochs.unwritten && !l.epochs.optional && !l.epochs.deferred
	return epochs || l.mu.trimOwed || l.mu.indexesOwed || l.mu.lowerOwed || l.mu.rebuildOwed
}

// writeMayBlock reports whether writing to the active segment takes more than a copy into memory.
func (s *segment) writeMayBlock(c *Config, bytes int) bool {
	if s.unmade.Load() || s.index.PushWrites() || s.times.PushWrites() {
		return true
	}
	if s.space.reserved != c.Preallocate || s.hasStaleSpace(c) || s.env.tails.Gathers() {
		return true
	}
	if cache := s.cache.Load(); cache != nil {
		return !cache.HasRoom(int64(bytes))
	}
	return c.DirectIO && !s.space.buffered && int64(bytes) >= c.DirectMinBytes
}
