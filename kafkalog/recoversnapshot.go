package kafkalog

import (
	"errors"
	"io/fs"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
)

// snapshotAhead is a snapshot of the producers that lies among the records which recovery has yet to check.
//
// Recovery cannot begin at it, because it has to rebuild the segment's indexes from the first record on. But the records alone do not
// show which producers had expired by then, nor those whose records were deleted. So the snapshot corrects the producers when the
// check reaches its offset. If the log ends before that, it is deleted with all others above the end.
//
// It must describe the records that recovery finds. A truncation that is not synced could break that: the log is cut at 5, gets new
// records up to 8 and a snapshot there, and a power cut brings the former records 5 to 7 back. So no snapshot is written above such
// a truncation; see [Log.hasUnsyncedCutBelow].
type snapshotAhead struct {
	loader  *loader
	offset  int64
	entries []ProducerSnapshotEntry
	reached bool
}

// rebuildProducersKeepingSnapshot brings the producers to the offset at which recovery begins. It returns the newest snapshot above
// that, or nil, and keeps its file for the next recovery.
func (ld *loader) rebuildProducersKeepingSnapshot(base int64) (*snapshotAhead, error) {
	files := ld.log.snapshots
	offset, found := files.Newest()
	if !found || offset <= max(base, ld.start) || ld.options.Foreign {
		return nil, ld.rebuildProducers(base)
	}
	entries, err := files.Read(offset)
	if logerr.Damaged(err) || errors.Is(err, fs.ErrNotExist) {
		return nil, ld.rebuildProducers(base)
	}
	if err != nil {
		return nil, err
	}
	err = files.Without(offset, func() error { return ld.rebuildProducers(base) })
	return &snapshotAhead{loader: ld, offset: offset, entries: entries}, err
}

// reach says that all records below an offset were replayed, and no others. s may be nil.
func (s *snapshotAhead) reach(offset int64) {
	if s == nil || s.reached || offset < s.offset {
		return
	}
	s.reached = true
	ld := s.loader
	ld.log.producers.state.Correct(s.entries, ld.env.nowMs(), ld.config.ProducerExpirationMs)
}

// noteCut remembers a truncation that has left the records below an offset. Call it before the flushed offset is lowered. The
// writer's lock is held.
func (l *Log) noteCut(kept int64) {
	if !l.hasUnsyncedCutBelow(kept) {
		l.mu.cut = kept
	}
}

// hasUnsyncedCutBelow reports whether a power cut may bring truncated records below an offset back. A truncation lowers the flushed offset
// to its own, so a higher one shows that the segment was synced since. The writer's lock is held.
func (l *Log) hasUnsyncedCutBelow(offset int64) bool {
	return l.mu.cut < offset && l.flushed.Load() <= l.mu.cut
}

// syncCut makes the truncations durable. The writer's lock is held.
func (l *Log) syncCut() error {
	if err := l.settle(); err != nil {
		return err
	}
	err := l.view.Load().active().syncRecords()
	if err == nil {
		l.mu.cut = never
	} else if !passing(err) {
		l.fail(err)
	}
	return err
}
