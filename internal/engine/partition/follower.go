package partition

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/base/invariant"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// Position is where a follower's durable log ends.
type Position struct {
	LeaderEpoch      int32 // that the replica knows
	LastEpoch        int32 // of its last record, or -1
	LogStart, LogEnd int64
}

// Position waits until the whole log is durable by the topic's rule, and returns its end. A leader counts the offset of a
// fetch as an acknowledgement, so a follower must fetch from nowhere else.
func (r *Replica) Position(ctx context.Context) (Position, error) {
	l := r.log
	for {
		l.front.appending.Lock()
		p := Position{LeaderEpoch: l.front.epoch.Load(), LastEpoch: r.lastEpoch(), LogStart: l.store.LogStart(), LogEnd: l.store.LogEnd()}
		r.mu.Lock()
		durable, pending := r.local >= p.LogEnd, r.lastRound
		r.lastRound = nil
		r.mu.Unlock()
		err := r.following(p.LeaderEpoch)
		l.front.appending.Unlock()
		if err != nil || durable {
			return p, err
		}
		if pending == nil {
			pending = l.syncer.kick()
		}
		if err := pending.wait(ctx); err != nil {
			return p, err
		}
	}
}

// lastEpoch returns the leader epoch of the last record, or -1. The caller holds the appending lock.
func (r *Replica) lastEpoch() int32 {
	store := r.log.store
	if epoch, isKnown := store.EpochForOffset(store.LogEnd() - 1); isKnown {
		return epoch
	}
	return -1
}

// following returns an error unless the replica follows the leader of this epoch. The caller holds the appending lock.
func (r *Replica) following(epoch int32) error {
	if r.leads.Load() || r.log.front.epoch.Load() != epoch {
		return ErrFenced
	}
	return r.log.front.refusal()
}

// change runs f under the appending lock, if the replica is still where it was when it fetched.
func (r *Replica) change(at Position, f func() error) error {
	l := r.log
	defer l.front.moved()
	l.front.appending.Lock()
	defer l.front.appending.Unlock()
	if l.store.LogEnd() != at.LogEnd {
		return ErrFenced
	}
	if r.lastEpoch() != at.LastEpoch { // another fetcher has truncated the log and copied up to the same end
		return ErrFenced
	}
	if err := r.following(at.LeaderEpoch); err != nil {
		return err
	}
	return f()
}

// Append applies the leader's response to a fetch from at: its batches, high watermark and log start. It keeps no reference
// to records and does not wait for the sync. The error is [ErrFenced] if the replica has moved on since the fetch.
// Unless w is nil, the sync waits for the caller to send the wake-ups.
func (r *Replica) Append(w *Wakeups, at Position, records []byte, highWatermark, logStart int64) error {
	l := r.log
	if len(records) > 0 {
		defer w.add(l, len(records))
		if err := l.front.checkRoom(len(records), true); err != nil {
			return errors.Join(err, r.Append(w, at, nil, highWatermark, logStart)) // the leader's deletions may free the space
		}
	}
	var items []kafkalog.GroupItem
	for len(records) > 0 {
		b, rest, err := batch.Next(records)
		if err == nil {
			err = b.VerifyCRC()
		}
		if err != nil {
			return fmt.Errorf("%s: the leader sent a corrupt batch: %w", l, err)
		}
		items = append(items, kafkalog.GroupItem{Batch: b, At: b.BaseOffset(), Options: kafkalog.AppendOptions{Origin: kafkalog.Replication}})
		records = rest
	}
	return r.change(at, func() error {
		if len(items) > 0 {
			if err := r.appendLocked(items, highWatermark); err != nil {
				return err
			}
		}
		r.mu.Lock()
		r.leaderHW = highWatermark
		r.advanceLocked()
		r.mu.Unlock()
		l.store.LastStable(l.hw.Load()) // releases completed transactions
		if logStart < 0 || !l.files().DiffersFromLeaderLogStart(logStart) {
			return nil
		}
		_, err := l.files().FollowLeaderLogStart(logStart)
		l.scheduleUpkeep()
		return err
	})
}

func (r *Replica) appendLocked(items []kafkalog.GroupItem, highWatermark int64) (err error) {
	l := r.log
	if base := items[0].At; base < l.store.LogEnd() { // the log was reset or truncated to an offset inside this batch
		if err := r.cutLocked(func(files *kafkalog.Log) error { return files.TruncateTo(base) }); err != nil {
			return err
		}
	}
	if invariant.Enabled {
		defer r.epochsCheck(items)()
	}
	if err := r.dropEmptyEpoch(); err != nil {
		return err
	}
	if err := l.files().RaiseCompleteFrom(incompleteBelow(items, l.store.LogEnd(), highWatermark)); err != nil {
		return l.appendError(err)
	}
	for i := range items {
		items[i].Options.Queue = l.front.settings.Load().queues()
	}
	l.files().AppendGroup(items)
	var last *round
	for _, item := range items {
		if item.Err != nil {
			return l.appendError(item.Err)
		}
		l.noteAppend(item.Batch)
		if l.coveredLocked(item.Result.LastOffset, l.front.settings.Load()) {
			continue
		}
		if last, err = l.syncer.join(int64(len(item.Batch)), shares{}); err != nil {
			return err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastRound = last
	return nil
}

// dropEmptyEpoch forgets a leader epoch in which this replica led and wrote nothing. The next record may continue the epoch before,
// and would otherwise count as its first.
func (r *Replica) dropEmptyEpoch() error {
	files := r.log.files()
	end := files.LogEnd()
	latest, hasEpoch := files.LatestEpoch()
	if last, isKnown := files.EpochForOffset(end - 1); !hasEpoch || (isKnown && last == latest) {
		return nil
	}
	if err := files.TruncateTo(end); err != nil {
		return r.log.appendError(err)
	}
	return nil
}

// Truncate durably removes the records that diverge from the leader's log, in which epoch ended at end. It returns the new
// log end. It returns the errors of [Replica.Append].
func (r *Replica) Truncate(at Position, epoch int32, end int64) (int64, error) {
	err := r.change(at, func() error {
		if _, own := r.log.store.EndOffsetForEpoch(epoch); own >= 0 {
			end = min(end, own)
		}
		if err := r.truncating(end); err != nil {
			return err
		}
		return r.cutLocked(func(files *kafkalog.Log) error { return files.TruncateTo(end) })
	})
	return end, err
}

// Reset durably empties the log and restarts it at offset. It returns the errors of [Replica.Append].
func (r *Replica) Reset(at Position, offset int64) error {
	return r.change(at, func() error {
		if err := r.truncating(offset); err != nil {
			return err
		}
		return r.cutLocked(func(files *kafkalog.Log) error { return files.ResetTo(offset) })
	})
}

// truncating announces that the records from an offset on are about to be removed, if there are any.
func (r *Replica) truncating(from int64) error {
	files := r.log.files()
	from = max(from, files.LocalLogStart())
	if r.options.Truncating == nil || from >= files.LogEnd() {
		return nil
	}
	return r.options.Truncating(files, from, from < r.log.hw.Load())
}

func (r *Replica) cutLocked(cut func(*kafkalog.Log) error) error {
	l := r.log
	r.mu.Lock()
	r.leaderHW = 0 // no sync may raise the watermark meanwhile
	r.mu.Unlock()
	if err := l.cutLocked(cut); err != nil {
		return err
	}
	r.mu.Lock()
	r.local = l.store.LogEnd()
	r.mu.Unlock()
	if invariant.Enabled {
		r.checkCut()
	}
	if err := r.options.Truncated(); err != nil {
		// With a recovery point above the log end, the next start would take a torn write for corruption.
		err = l.front.storageError("checkpoint a truncation", err, true)
		l.reportFailed(err)
		l.syncer.fail(err)
		return err
	}
	return nil
}
