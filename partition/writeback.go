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
