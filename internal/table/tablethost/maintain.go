package tablethost

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/table/storecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/meta"
)

const (
	// A snapshot is taken after so much data or time, if the node's rate of snapshots allows. It shortens the replay after a crash.
	snapshotBytes    = 64 << 20
	snapshotInterval = 10 * time.Minute

	// Retention is checked ten times per retention period, within these bounds.
	minInterval, maxInterval = time.Second, 5 * time.Minute
	maintenanceTimeout       = time.Hour
)

func (h *Host) retention(id meta.TableID) tablet.Retention {
	t, err := h.o.Catalog.ByID(id)
	if err != nil {
		return tablet.Retention{} // opening the bucket reports it
	}
	return tablet.Retention{
		Age: time.Duration(t.Options.RetentionMs) * time.Millisecond, Bytes: t.Options.RetentionBytes,
		CopyAge: time.Duration(t.Options.LogRetentionMs) * time.Millisecond,
	}
}

// upkeep remembers when a bucket was last snapshotted and trimmed.
type upkeep struct {
	snapshotted, retained, purged time.Time
	retention                     tablet.Retention
	logEnd                        int64 // at snapshotted
}

// interval returns the time between two checks of a retention.
func interval(r tablet.Retention) time.Duration {
	shortest := maxInterval
	for _, age := range []time.Duration{r.Age, r.CopyAge} {
		if age > 0 {
			shortest = min(shortest, max(age/10, minInterval))
		}
	}
	return shortest
}

func (h *Host) purgeInterval() time.Duration { return cmp.Or(h.o.PurgeInterval, snapshotInterval) }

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
	pauses := backoff.Policy{Min: minInterval / 4, Max: maxBackoff}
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
			wait(min(interval(u.retention), h.purgeInterval(), untilIdle), s.wake, compacted)
		}
	}
	return b.Err()
}

func (h *Host) maintainOnce(ctx context.Context, id meta.BucketID, b *Bucket, u *upkeep) (err error) {
	ctx, cancel := context.WithTimeout(ctx, maintenanceTimeout)
	defer cancel()
	ctx = storecatalog.SaveTrimsLater(ctx)
	due := time.Since(u.snapshotted) >= snapshotInterval
	if due {
		u.snapshotted = time.Now()
	}
	if due || b.Log.ReplayBytes() >= snapshotBytes {
		_, err = b.Log.SnapshotPast(ctx, b.Log.LogEnd())
	}
	if b.KV != nil && due {
		end := b.Log.LogEnd()
		if end == u.logEnd {
			err = errors.Join(err, limited(ctx, h.snapshots, b.KV.Shrink))
		}
		u.logEnd = end
		err = errors.Join(err, limited(ctx, h.snapshots, b.KV.Snapshot))
	}
	if b.KV != nil && !due && b.KV.SnapshotDue() {
		err = errors.Join(err, limited(ctx, h.snapshots, b.KV.SnapshotFlushed))
	}
	if b.KV != nil && time.Since(u.purged) >= h.purgeInterval() {
		u.purged = time.Now()
		err = errors.Join(err, limited(ctx, h.snapshots, b.KV.Purge))
	}
	r := h.retention(id.Table)
	if r == u.retention && !oversized(r, b.Log.Size()) && time.Since(u.retained) < interval(u.retention) {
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
	return errors.Join(err, trimErr, extentErr, h.evictCopied(ctx, id, b.Log, r))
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

func oversized(r tablet.Retention, bytes int64) bool { return r.Bytes > 0 && bytes-r.Bytes > r.Bytes/8 }
