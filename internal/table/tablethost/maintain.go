package tablethost

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/table/storecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/meta"
)

const maintenanceTimeout = time.Hour

func (h *Host) retention(id meta.TableID) tablet.Retention {
	t, err := h.o.Catalog.ByID(id)
	if err != nil {
		return tablet.Retention{} // opening the bucket reports it
	}
	r := tablet.Retention{
		Age: time.Duration(t.Options.RetentionMs) * time.Millisecond, Bytes: t.Options.RetentionBytes,
		CopyAge: time.Duration(t.Options.LogRetentionMs) * time.Millisecond,
	}
	if !t.Keyed() {
		return r
	}
	r.SinceMs = t.Lifecycle.StagedMs
	if t.Lifecycle.Phase.IsRebuilding() { // which reads the times of rows from changes that are about to expire
		r.Age = 2 * min(r.Age, math.MaxInt64/2)
		r.Bytes = 2 * min(r.Bytes, math.MaxInt64/2)
	}
	return r
}

// upkeep remembers when a bucket was last snapshotted and trimmed.
type upkeep struct {
	snapshotted, retained, purged time.Time
	retention                     tablet.Retention
	logEnd                        int64 // at snapshotted
}

func (h *Host) purgeInterval() time.Duration {
	return cmp.Or(h.o.PurgeInterval, tablet.SnapshotInterval)
}

// maintain snapshots and trims a bucket until ctx ends, which it does once the bucket is idle, or the bucket fails.
func (h *Host) maintain(ctx context.Context, s *slot, b *Bucket) error {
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
	if h.awaitsErasure(h.o.Meta.View(), s.id) { // the node may never run for a whole interval
		u.purged = time.Time{}
	}
	pauses := backoff.Policy{Min: tablet.MinRetentionInterval / 4, Max: maxBackoff}
	for failures := 0; ctx.Err() == nil && b.Err() == nil; {
		if err := h.maintainOnce(ctx, s.id, b, &u); err == nil {
			failures = 0
		} else if ctx.Err() == nil && b.Err() == nil {
			h.o.Log.Warn("snapshot or retention of a bucket failed; retrying", "bucket", s.id, "error", err)
			failures++
		}
		untilIdle := h.stopIfIdle(ctx, s, b, u.retention)
		hurried = false
		if failures > 0 || !h.isUrgent(s) {
			wait(pauses.Delay(failures), nil, nil) // every append pokes
		}
		if !hurried {
			wait(min(u.retention.Interval(), h.purgeInterval(), untilIdle), s.wake, compacted)
		}
	}
	return b.Err()
}

func (h *Host) maintainOnce(ctx context.Context, id meta.BucketID, b *Bucket, u *upkeep) (err error) {
	ctx, cancel := context.WithTimeout(ctx, maintenanceTimeout)
	defer cancel()
	ctx = storecatalog.SaveTrimsLater(ctx)
	due := time.Since(u.snapshotted) >= tablet.SnapshotInterval
	if due {
		u.snapshotted = time.Now()
	}
	if due || b.Log.ReplayBytes() >= tablet.SnapshotBytes {
		_, err = b.Log.SnapshotPast(ctx, b.Log.LogEnd())
		err = h.track(ctx, id, snapshotWriters, err)
	}
	if b.KV != nil && due {
		end := b.Log.LogEnd()
		if end == u.logEnd {
			err = errors.Join(err, h.track(ctx, id, shrinkRows, limited(ctx, h.snapshots, b.KV.Shrink)))
		}
		u.logEnd = end
		err = errors.Join(err, h.track(ctx, id, snapshotRows, limited(ctx, h.snapshots, b.KV.Snapshot)))
	}
	if b.KV != nil && !due && b.KV.SnapshotDue() {
		err = errors.Join(err, h.track(ctx, id, snapshotRows, limited(ctx, h.snapshots, b.KV.SnapshotFlushed)))
	}
	if b.KV != nil && time.Since(u.purged) >= h.purgeInterval() {
		u.purged = time.Now()
		err = errors.Join(err, h.track(ctx, id, eraseRows, limited(ctx, h.snapshots, b.KV.Purge)))
	}
	r := h.retention(id.Table)
	if r == u.retention && !r.IsExceededBy(b.Log.Size()) && time.Since(u.retained) < u.retention.Interval() {
		return err
	}
	u.retention, u.retained = r, time.Now()
	offset, trimErr := h.retentionOffset(ctx, id, b.Log, r)
	if trimErr == nil && b.KV != nil && offset > b.Log.LogStart() {
		offset, trimErr = h.heldForLake(ctx, id, b.Log, offset)
	}
	extent, extentErr := ExtentOf(h.o.Meta.View(), id)
	offset = max(offset, extent.Start) // a trim may have been interrupted
	if offset > b.Log.LogStart() {
		offset, trimErr = b.Log.SnapshotPast(ctx, offset)
	}
	if trimErr == nil && offset > b.Log.LogStart() {
		trimErr = b.Trim(ctx, offset)
	}
	trimErr = errors.Join(trimErr, extentErr, h.evictCopied(ctx, id, b.Log, r))
	return errors.Join(err, h.track(ctx, id, applyRetention, trimErr))
}

func (h *Host) hold(id meta.BucketID) kafkalog.Hold {
	if h.o.Hold == nil {
		return kafkalog.Hold{}
	}
	return h.o.Hold(id)
}

// retentionOffset returns the first offset that a retention and the bucket's hold keep.
func (h *Host) retentionOffset(ctx context.Context, id meta.BucketID, log *tablet.Tablet, r tablet.Retention) (int64, error) {
	offset, err := log.RetentionOffset(ctx, r)
	if err != nil || offset <= log.LogStart() {
		return offset, err
	}
	bySize, err := log.RetentionOffset(ctx, tablet.Retention{Bytes: r.Bytes})
	hold := h.hold(id)
	return max(bySize, min(offset, log.HeldFrom(hold.From, hold.Bytes))), err
}
