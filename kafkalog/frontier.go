package kafkalog

// ReconcileNextOffset raises the lowest offset that an append may take, for a log whose offsets are assigned by an outside
// authority. An append then starts at the frontier if the log end is below it, and [Log.AppendAt] refuses lower offsets. The log
// end does not move. The frontier survives truncation, but not a reopen.
func (l *Log) ReconcileNextOffset(frontier int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.frontier = max(l.mu.frontier, frontier)
}

// ClearReconciledNextOffset removes the frontier, so that a follower accepts its leader's batches below it.
func (l *Log) ClearReconciledNextOffset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.frontier = 0
}
