package kafkalog

// Where gaps are allowed, recovery cannot tell a segment that lost its last batches from one that ends before a gap. So there a
// segment must be durable before the next one exists. The two functions below see to that. The caller of each holds l.mu.

// allowGapBefore prepares an append at an offset above the log end.
func (l *Log) allowGapBefore(offset int64) error {
	if offset > l.GapsBelow() {
		if err := l.env.roll.drain(&l.rollJobs); err != nil {
			return err
		}
		if _, err := l.retrySealed(); err != nil {
			return err
		}
	}
	return l.allowGaps(offset, gapHeadroom)
}

// syncIfGapsAllowed prepares a roll to a segment with the given base offset.
func (l *Log) syncIfGapsAllowed(active *segment, base int64) error {
	allowedAnywhere := l.GapsBelow() == 0 && l.config.Load().Policy.Has(PolicyCompact) // see Options.Contiguous
	allowed := allowedAnywhere || base <= l.GapsBelow()
	if !l.contiguous || !allowed {
		return nil
	}
	err := active.syncRecords()
	if err != nil && !passing(err) {
		l.fail(err)
	}
	return err
}
