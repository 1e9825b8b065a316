package kafkalog

// Where gaps are allowed, recovery cannot tell a segment that lost its last batches from one that ends before a gap. So there a
// segment must be durable before the next one exists. The functions below see to that. The caller of each holds l.mu.

// writeBackBytes is the step in which a segment goes to the device if its roll will have to sync it.
const writeBackBytes = 2 << 20

// earlySyncBytes is the step in which such a segment is also synced, in the background. What is only written back may stay in the
// device's own cache, which the roll's sync would have to empty.
const earlySyncBytes = 8 << 20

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

// allowsGapBelow reports whether recovery would accept a gap before a segment with the given base offset.
func (l *Log) allowsGapBelow(base int64) bool {
	allowedAnywhere := l.GapsBelow() == 0 && l.config.Load().Policy.Has(PolicyCompact) // see Options.Contiguous
	return l.contiguous && (allowedAnywhere || base <= l.GapsBelow())
}

// syncIfGapsAllowed prepares a roll to a segment with the given base offset.
func (l *Log) syncIfGapsAllowed(active *segment, base int64) error {
	if !l.allowsGapBelow(base) {
		return nil
	}
	err := active.syncRecords()
	if err != nil && !passing(err) {
		l.fail(err)
	}
	return err
}

// dueForWriteBack returns the steps of the active segment that an append of so many bytes at a position completes. They are empty
// if a roll would not sync the segment, or if a sync has covered a part of them.
func (l *Log) dueForWriteBack(active *segment, position, bytes int64) (from, to int64) {
	from = position / writeBackBytes * writeBackBytes
	to = (position + bytes) / writeBackBytes * writeBackBytes
	if from == to || active.syncedSize() > from || !l.allowsGapBelow(l.end.Load()) {
		return 0, 0
	}
	return from, to
}

// writeBackAppended leaves little for the sync of a roll, which holds up the writer. It waits only while the device's queue is full.
// The system may report lost bytes to this call and to no later sync, so a failure fails the log.
func (l *Log) writeBackAppended(active *segment, bytes int64) {
	from, to := l.dueForWriteBack(active, active.size.Load()-bytes, bytes)
	if from == to {
		return
	}
	if err := active.file.WriteBack(from, to-from); err != nil {
		l.fail(err)
		return
	}
	if from/earlySyncBytes != to/earlySyncBytes {
		l.syncEarly(active)
	}
}

// syncEarly begins a sync in the background, unless the log's last one is still under way. It also leaves alone a log whose tail is
// copied elsewhere: that caller syncs the log later, and would have to wait for this sync.
func (l *Log) syncEarly(active *segment) {
	flusher := l.env.roll
	if l.wasTailWanted.Swap(false) || !flusher.settled(&l.rollJobs) || flusher.admit(&l.rollJobs, 0) != nil {
		return
	}
	flusher.submit(&l.rollJobs, rollJob{run: func() error {
		err := active.syncRecords()
		if err == nil || passing(err) || l.fenced.Load() {
			return nil
		}
		l.fail(err)
		return err
	}})
}
