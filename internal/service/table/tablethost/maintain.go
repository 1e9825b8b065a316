package tablethost

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
)

const maintenanceTimeout = time.Hour

// upkeep remembers when a bucket was last snapshotted and trimmed.
type upkeep struct {
	snapshotted, retained, purged time.Time
	retention                     logtablet.Retention
	logEnd                        int64 // at snapshotted
	expiry                        expiryState
}

func (o *Options) purgeInterval() time.Duration {
	return cmp.Or(o.PurgeInterval, logtablet.SnapshotInterval)
}

// maintain snapshots and trims a bucket until ctx ends, which it does once the bucket is idle, or the bucket fails.
func (rn *runner) maintain(ctx context.Context, s *slot, b *Bucket) error {
	var kvFailed, compacted <-chan struct{}
	if b.KV != nil {
		kvFailed = b.KV.Done()
		compacted = b.KV.FilesReplaced()
	}
	defer b.Log.Watch(s.poke)()
	hurried := false
	wait := func(d time.Duration, wake, compacted <-chan struct{}) {
		select {
		case <-time.After(d):
		case <-wake:
		case <-compacted:
		case <-s.hurry:
			hurried = true
		case <-kvFailed:
		case <-ctx.Done():
		}
	}
	u := upkeep{snapshotted: time.Now(), purged: time.Now()}
	if rn.stored.awaitsErasure(rn.o.Meta.View(), s.id) { // the node may never run for a whole interval
		u.purged = time.Time{}
	}
	pauses := backoff.Policy{Min: logtablet.MinRetentionInterval / 4, Max: maxBackoff}
	for failures := 0; ctx.Err() == nil && b.Err() == nil; {
		if err := rn.maintainOnce(ctx, s.id, b, &u); err == nil {
			failures = 0
		} else if ctx.Err() == nil && b.Err() == nil {
			rn.o.Log.Warn("snapshot or retention of a bucket failed; retrying", "bucket", s.id, "error", err)
			failures++
		}
		untilNext := rn.stopIfIdle(ctx, s, b, u.retention)
		if u.expiry.ttl.IsSet() {
			untilNext = min(untilNext, time.Until(u.expiry.due))
		}
		hurried = false
		if failures > 0 || !rn.slots.isUrgent(s) {
			wait(pauses.Delay(failures), nil, nil) // every append pokes
		}
		if rn.retainer.firstRetained(s.id, b.Log) > b.Log.LogStart() {
			untilNext = min(untilNext, removedPoll)
		}
		if !hurried {
			wait(min(u.retention.Interval(), rn.o.purgeInterval(), untilNext), s.wake, compacted)
		}
	}
	return b.Err()
}

func (rn *runner) maintainOnce(ctx context.Context, id meta.BucketID, b *Bucket, u *upkeep) (err error) {
	ctx, cancel := context.WithTimeout(ctx, maintenanceTimeout)
	defer cancel()
	ctx = storecatalog.SaveTrimsLater(ctx)
	due := time.Since(u.snapshotted) >= logtablet.SnapshotInterval
	if due {
		u.snapshotted = time.Now()
	}
	if due || b.Log.ReplayBytes() >= logtablet.SnapshotBytes {
		_, err = b.Log.SnapshotPast(ctx, b.Log.LogEnd())
		err = rn.track(ctx, id, snapshotWriters, err)
	}
	if b.KV != nil {
		err = errors.Join(err, rn.expireRows(ctx, id, b.KV, &u.expiry))
	}
	if b.KV != nil && due {
		end := b.Log.LogEnd()
		if end == u.logEnd {
			err = errors.Join(err, rn.track(ctx, id, shrinkRows, limited(ctx, rn.snapshots, b.KV.Shrink)))
		}
		u.logEnd = end
		err = errors.Join(err, rn.track(ctx, id, snapshotRows, limited(ctx, rn.snapshots, b.KV.Snapshot)))
	}
	if b.KV != nil && !due && b.KV.SnapshotDue() {
		err = errors.Join(err, rn.track(ctx, id, snapshotRows, limited(ctx, rn.snapshots, b.KV.SnapshotFlushed)))
	}
	if b.KV != nil && time.Since(u.purged) >= rn.o.purgeInterval() {
		u.purged = time.Now()
		err = errors.Join(err, rn.track(ctx, id, eraseRows, limited(ctx, rn.snapshots, b.KV.Purge)))
	}
	if b.Log.IsMoved() { // the later table applies its retention
		return err
	}
	r := rn.retainer.retention(id.Table)
	start := rn.retainer.firstRetained(id, b.Log)
	size := b.Log.Size() - b.Log.SizeBelow(start)
	isDue := r != u.retention || r.IsExceededBy(size) || time.Since(u.retained) >= u.retention.Interval()
	if !isDue && start == b.Log.LogStart() {
		return err
	}
	var trimErr error
	if isDue {
		u.retention, u.retained = r, time.Now()
		trimErr = errors.Join(rn.retainer.expire(ctx, id, b, r), rn.retainer.evictCopied(ctx, id, b.Log, r))
	}
	trimErr = errors.Join(trimErr, rn.retainer.deleteRemoved(ctx, id, b.Log))
	return errors.Join(err, rn.track(ctx, id, applyRetention, trimErr))
}
