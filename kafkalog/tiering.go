package kafkalog

import (
	"errors"
	"io/fs"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
)

// SegmentExport describes a sealed segment for tiered storage. The paths are valid until the segment is deleted.
type SegmentExport struct {
	BaseOffset int64
	LastOffset int64 // the next segment's base minus one
	// MaxTimestamp is the largest record timestamp, or LastModified if no record has one. Both are in ms since 1970.
	MaxTimestamp, LastModified int64
	Size                       int64 // bytes of the record file

	LogPath, IndexPath, TimeIndexPath string
	TxnIndexPath                      string // empty if the segment has no such file
	SnapshotPath                      string // the producers at LastOffset+1; empty if that snapshot is missing

	Epochs []EpochEntry // that wrote the segment, the first one clipped to BaseOffset
}

// ActiveSegmentExport describes the active segment for local retention. Its fields have the same meaning as in [SegmentExport].
type ActiveSegmentExport struct {
	BaseOffset, MaxTimestamp, LastModified, Size int64
}

// TierableSegments returns the sealed segments that a boundary snapshot proves durable, oldest first. It does not wait for
// an append, and blocks on the device. Errors are [ErrClosed] or of class [ErrStorage].
func (l *Log) TierableSegments() ([]SegmentExport, error) {
	for {
		if err := l.open(); err != nil {
			return nil, err
		}
		v := l.view.Load()
		exports, err := l.exportSealed(v)
		if !l.viewChanged(v, err) {
			return exports, err
		}
	}
}

func (l *Log) exportSealed(v *view) ([]SegmentExport, error) {
	newest, _ := l.snapshots.Newest()
	durable := min(newest, l.flushed.Load())
	var exports []SegmentExport
	for i := 0; i+1 < len(v.segments) && v.segments[i+1].base <= durable; i++ {
		s, next := v.segments[i], v.segments[i+1].base
		d, err := s.export()
		if err != nil {
			return nil, err
		}
		e := SegmentExport{
			BaseOffset: s.base, LastOffset: next - 1, MaxTimestamp: d.MaxTimestamp, LastModified: d.LastModified, Size: d.Size,
			LogPath:       logfile.Path(l.dir, s.base, logfile.LogSuffix),
			IndexPath:     logfile.Path(l.dir, s.base, logfile.IndexSuffix),
			TimeIndexPath: logfile.Path(l.dir, s.base, logfile.TimeIndexSuffix),
			TxnIndexPath:  logfile.Path(l.dir, s.base, logfile.TxnIndexSuffix),
			Epochs:        l.EpochsInRange(s.base, next),
		}
		if _, err := l.env.fs.Stat(e.TxnIndexPath); errors.Is(err, fs.ErrNotExist) {
			e.TxnIndexPath = ""
		} else if err != nil {
			return nil, &IOError{Op: "stat", Path: e.TxnIndexPath, Err: err}
		}
		if l.snapshots.Has(next) {
			e.SnapshotPath = logfile.Path(l.dir, next, logfile.SnapshotSuffix)
		}
		exports = append(exports, e)
	}
	return exports, nil
}

func (s *segment) export() (ActiveSegmentExport, error) {
	newest, err := s.age()
	if err != nil {
		return ActiveSegmentExport{}, err
	}
	modified, err := s.modified()
	return ActiveSegmentExport{BaseOffset: s.base, MaxTimestamp: newest, LastModified: modified, Size: s.size.Load()}, err
}

// ActiveSegmentExport describes the active segment, so that the caller can [Log.Roll] it when it exceeds local retention.
// It blocks and fails like [Log.TierableSegments].
func (l *Log) ActiveSegmentExport() (ActiveSegmentExport, error) {
	for {
		if err := l.open(); err != nil {
			return ActiveSegmentExport{}, err
		}
		v := l.view.Load()
		export, err := v.active().export()
		if !l.viewChanged(v, err) {
			return export, err
		}
	}
}

// SegmentAge returns where the local segment that holds an offset ends, and the later of its largest timestamp and its last
// modification, in ms since 1970. It blocks and fails like [Log.TierableSegments].
func (l *Log) SegmentAge(offset int64) (end, newestMs int64, err error) {
	for {
		if err := l.open(); err != nil {
			return 0, 0, err
		}
		logEnd := l.end.Load()
		v := l.view.Load()
		i := v.find(offset)
		export, err := v.segments[i].export()
		if !l.viewChanged(v, err) {
			return v.upperBound(i, logEnd), max(export.MaxTimestamp, export.LastModified), err
		}
	}
}

// DeleteLocalSegmentsThrough removes every sealed segment whose last offset is below target, with the producer snapshot
// at its base, and returns their number. The caller guarantees that they have been copied. Only [Log.LocalLogStart]
// moves; the log start stays, across a reopen too if [Config].RemoteStorage is set. [Log.Maintain] unlinks the files.
//
// It waits for the background flush and blocks on the device. A negative target is an [*ArgumentError].
func (l *Log) DeleteLocalSegmentsThrough(target int64) (int, error) {
	if target < 0 {
		return 0, &ArgumentError{Argument: "target", Value: target, Reason: "is negative"}
	}
	if err := l.env.roll.drain(&l.rollJobs); err != nil {
		return 0, err
	}
	for n := 0; ; n++ {
		if dropped, err := l.dropLocalBelow(target); err != nil || !dropped {
			return n, err
		}
		// Each removal is durable before the next, so that a power cut leaves no hole. Appends run meanwhile.
		if err := l.syncNames(); err != nil {
			return n + 1, err
		}
	}
}

func (l *Log) dropLocalBelow(target int64) (bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.changeable(); err != nil {
		return false, err
	}
	if v := l.view.Load(); target <= v.localStart() || len(v.segments) < 2 || v.segments[1].base > target {
		return false, nil
	}
	return true, l.dropOneByOne(1, "tiered")
}

// AbandonTier durably makes the local log start the log start. Call it before the remote segments are deleted.
func (l *Log) AbandonTier() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.changeable(); err != nil {
		return err
	}
	// A log that was opened without remote storage has this start already, but only in memory.
	l.mu.startOwed = l.env.nowMs()
	return errors.Join(l.raiseStartLocked(l.view.Load().localStart()), l.flushStartLocked())
}

// TierState is what a log knows at the end of a tiered segment.
type TierState struct {
	End      int64        // the offset after the segment
	Epochs   []EpochEntry // that began below End
	Snapshot []byte       // the producer snapshot file at End; empty if there is none
}

// ResetToTier is [Log.ResetTo] for a follower whose leader has moved records to the tier: the log continues at state.End
// as if it had held, and then deleted locally, the records from start on. A crash never leaves the log at End without
// that state. A start that is negative or not below End is an [*ArgumentError].
func (l *Log) ResetToTier(start int64, state TierState) error {
	if start >= state.End {
		return &ArgumentError{Argument: "log start", Value: start, Reason: "is not below the end of the tier"}
	}
	if err := l.ResetTo(start); err != nil {
		return err
	}
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.changeable(); err != nil {
		return err
	}
	err := l.adoptTier(start, state)
	if err != nil {
		l.fail(err)
	}
	return err
}

// adoptTier writes the state first and the segment last. Until that exists, Open discards the state as beyond the log end.
func (l *Log) adoptTier(start int64, state TierState) error {
	for _, e := range state.Epochs {
		if err := l.epochs.assignLater(e.Epoch, e.Start); err != nil {
			return err
		}
	}
	if err := errors.Join(l.epochs.write(), l.writeStart(start)); err != nil {
		return err
	}
	if len(state.Snapshot) > 0 {
		if err := l.snapshots.Publish(state.End, state.Snapshot); err != nil {
			return err
		}
	}
	retired, err := l.retireFiles(l.view.Load().active())
	if err == nil {
		err = l.startOver(state.End)
	}
	if err != nil {
		return err
	}
	l.queueDeletion(retired)
	l.end.Store(state.End)
	l.flushed.Store(state.End)
	l.publish(l.view.Load().segments, start, true)
	return l.rebuildProducers()
}
