package partition

import (
	"context"
	"errors"
	"math"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// Tier serves the offsets of a disk log between its log start and its local log start. A call that ctx ends returns the
// context's error; the work goes on, and calls [Log.Wake] when it is worth asking again.
type Tier interface {
	// Read is [Backend].Read. It lists the aborted transactions that overlap the records.
	Read(ctx context.Context, l *Log, from, to int64, maxBytes int) (Records, []AbortedTxn, error)

	// Find returns the first record that is no longer on local disk and has at least the timestamp ts, or the largest one
	// for [MaxTimestamp]. It may also find a record that is still on disk.
	Find(ctx context.Context, l *Log, ts int64) (kafkalog.TimestampOffset, bool, error)

	// SegmentAge is [Log.SegmentAge] for a segment that only the tier has.
	SegmentAge(ctx context.Context, l *Log, offset int64) (end, newestMs int64, err error)

	// End returns the offset after the last copied record, or 0. It does not wait.
	End(l *Log) int64

	// State returns the state at the end of the tier, which is after the follower's position.
	State(ctx context.Context, l *Log, at Position) (kafkalog.TierState, error)
}

// Segments returns the files of a disk log, or nil, so that tiered storage can export and roll them. Every other change
// goes through the Log.
func (l *Log) Segments() *kafkalog.Log {
	if !l.OnDisk() {
		return nil
	}
	return l.disk.files()
}

// DeleteLocal removes the sealed segments of a disk log that end at or before offset, which the caller has seen in the
// tier. The log start stays. Errors match [ErrStorage].
func (l *Log) DeleteLocal(offset int64) error {
	n, err := l.Segments().DeleteLocalSegmentsThrough(offset)
	if n > 0 {
		l.disk.scheduleUpkeep()
		l.changed()
	}
	if err != nil {
		return l.storageError("delete tiered segments", err, false)
	}
	return nil
}

// tiered reports whether only the tier has the offset.
func (l *diskLog) tiered(offset int64) bool {
	return l.tier != nil && offset < l.store.LocalLogStart() && offset >= l.store.LogStart()
}

func (l *diskLog) readTier(ctx context.Context, from, to int64, iso Isolation, maxBytes int) (Records, []AbortedTxn, error) {
	records, aborted, err := l.tier.Read(ctx, l.front, from, to, maxBytes)
	if err != nil {
		return Records{}, nil, l.tierError(ctx, from, err)
	}
	if iso != ReadCommitted {
		aborted = nil
	}
	return records, aborted, nil
}

// findAnywhere searches the disk before the tier, so that a segment that leaves the disk in between is not missed.
func (l *diskLog) findAnywhere(ctx context.Context, ts int64) (kafkalog.TimestampOffset, bool, error) {
	local, isLocal, err := l.find(ts)
	if err != nil {
		return local, false, l.front.readError(-1, err)
	}
	if l.tier == nil || l.store.LogStart() >= l.store.FirstSegmentBase() {
		return local, isLocal, nil
	}
	remote, isRemote, err := l.tier.Find(ctx, l.front, ts)
	if err != nil {
		return remote, false, l.tierError(ctx, -1, err)
	}
	if !isRemote || (ts == MaxTimestamp && isLocal && local.Timestamp > remote.Timestamp) {
		return local, isLocal, nil
	}
	return remote, true, nil
}

// tierOffset resolves [LatestTiered] and [EarliestPendingUpload].
func (l *diskLog) tierOffset(name int64) ListedOffset {
	if l.tier == nil || !l.front.settings.Load().config.RemoteStorageEnable {
		return noOffset
	}
	end, start := l.tier.End(l.front), l.store.LogStart()
	switch {
	case name == EarliestPendingUpload:
		return l.named(max(end, start))
	case end <= start:
		return noOffset
	}
	return l.named(end - 1)
}

func (l *diskLog) tierError(ctx context.Context, offset int64, err error) error {
	switch {
	case errors.Is(err, ctx.Err()):
		return err
	case offset >= 0 && offset < l.store.LogStart(): // retention overtook the read
		err = kafkalog.ErrOffsetOutOfRange
	}
	return l.front.readError(offset, err)
}

// ErrOffsetMoved tells a follower that the offset is only in the tier: it calls [Replica.SkipTiered] instead of copying it.
var ErrOffsetMoved = errors.New("the offset has moved to tiered storage")

// SkipTiered durably empties a follower's log and restarts it at the end of the tier, with the leader's log start. If ctx
// ends first, the store is read in the background and a later call finds the result. It returns the errors of [Replica.Append].
func (r *Replica) SkipTiered(ctx context.Context, at Position, logStart int64) error {
	if !r.log.front.Config().RemoteStorageEnable { // the leader has newer settings
		return ErrOffsetMoved
	}
	state, err := r.log.tier.State(ctx, r.log.front, at)
	if err != nil {
		return err
	}
	if state.End <= logStart {
		return r.Reset(at, logStart)
	}
	return r.change(at, func() error {
		return r.cutLocked(func(files *kafkalog.Log) error { return files.ResetToTier(logStart, state) })
	})
}

// continueTier moves a log whose local records are lost to the end of the tier, so that the copies are readable and their
// offsets are not assigned again. It closes the log if that fails.
func continueTier(files *kafkalog.Log, o Options) (err error) {
	start, end := o.TierStart, o.TierEnd
	switch {
	case files.LogEnd() >= end || files.LogEnd() > files.LocalLogStart():
	case start < end:
		err = files.ResetToTier(start, kafkalog.TierState{End: end})
		if err == nil {
			err = fillTo(files, o.LostEnd)
		}
	default:
		err = files.ResetTo(end)
	}
	if err != nil {
		return errors.Join(err, files.Close())
	}
	return nil
}

// fillTo appends empty batches until the log ends at end, as a repair does for lost records. A gap would not do: readers take
// one between the tier and the disk for a missing object. The batches have no leader epoch, so that a consumer who had read the
// lost records finds no truncation.
func fillTo(files *kafkalog.Log, end int64) error {
	for next := files.LogEnd(); next < end; next = files.LogEnd() {
		offsets := min(end-next, math.MaxInt32)
		empty := batch.RetainEmpty(batch.Header{
			LeaderEpoch: -1, LastOffsetDelta: int32(offsets - 1), MaxTimestamp: -1, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
		})
		if _, err := files.AppendAt(empty, next); err != nil {
			return err
		}
	}
	return files.Sync()
}
