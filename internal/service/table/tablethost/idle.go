package tablethost

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

const (
	// A bucket that opens on demand is closed after idleTime without use, and later the more its next open would download.
	idleTime       = 30 * time.Second
	idleTimePerMiB = 5 * time.Second
	// recurringIdleTime replaces idleTime for a table without partitions that is opened again within this time. Each opening costs
	// requests and latency, and adds a leader epoch to the metadata.
	recurringIdleTime = 15 * time.Minute
	// largeBytes is the size from which the current rows of a table without partitions are not loaded for just one read or trim.
	largeBytes = 16 << 20
	// minShrinkBytes is the size of a snapshot below which closing does not look for overwritten rows in it.
	minShrinkBytes = 1 << 20
	// openBucketBytes is the least memory that an open bucket takes, mostly for the stacks of its goroutines.
	openBucketBytes = 24 << 10
)

// Hold keeps the bucket from being closed as idle until Release. It returns false if that has happened already, or the
// bucket was closed for another reason: [Host.Bucket] then returns its successor.
func (b *Bucket) Hold() bool {
	b.slots.mu.Lock()
	defer b.slots.mu.Unlock()
	if b.slot.open != b || b.slot.isClosing {
		return false
	}
	b.slot.holders++
	return true
}

// Release ends one hold. Appends that were submitted are completed before the bucket is closed.
func (b *Bucket) Release() {
	if b.releaseCopy != nil {
		b.releaseCopy()
		return
	}
	b.slots.mu.Lock()
	defer b.slots.mu.Unlock()
	b.slot.holders--
	b.slot.used = time.Now()
	if b.slot.isClosing {
		signal(b.slot.hurry)
	}
}

// stopIfIdle stops the slot of a bucket that has been idle for long enough. It returns when to ask again.
func (rn *runner) stopIfIdle(ctx context.Context, s *slot, b *Bucket, r logtablet.Retention) time.Duration {
	if !rn.o.Meta.View().OpensOnDemand(s.id.Table) {
		return logtablet.MaxRetentionInterval
	}
	erases := rn.stored.opensForErasure(s.id, r)
	if erases && !rn.slots.isUrgent(s) {
		rn.slots.endVisit(s)
		return idleTime
	}
	limit := idleTime
	if s.recurring {
		limit = recurringIdleTime
	}
	isPartition := s.id.Partition != meta.NoPartition
	switch {
	case b.KV == nil && rn.slots.hasTooManyOpen(): // primary-key buckets have their own bound
		limit = logtablet.MinRetentionInterval
	case isPartition && r.Age > 0 && b.Log.LogStart() == b.Log.LogEnd() && (b.KV == nil || rn.stored.hasNoRows(s.id, b.Log.LogEnd())):
		limit = min(limit, max(r.Age, logtablet.MinRetentionInterval)) // so that the partition is removed in proportion to its retention
	case b.KV != nil:
		bytes := rn.stored.snapshotSize(s.id) + b.KV.ReplayBytes()
		limit += time.Duration(bytes>>20) * idleTimePerMiB
		if !isPartition && bytes >= largeBytes {
			rn.slots.endVisit(s)
		}
	}
	if rn.expiresSoon(s, b, limit) {
		rn.slots.endVisit(s)
		return limit
	}
	if left := rn.slots.untilIdle(s, limit); left > 0 {
		return left
	}
	if b.Log.HighWatermark() < b.Log.LogEnd() {
		b.Log.Expedite()
		return logtablet.MinRetentionInterval // a move of the high watermark ends the wait
	}
	if b.KV != nil { // while callers can still use the bucket
		ctx, cancel := context.WithTimeout(ctx, maintenanceTimeout)
		defer cancel()
		if erases { // others need its memory, so it cannot wait for the next compaction
			rn.eraseTrimmed(ctx, b)
		}
		if err := rn.track(ctx, s.id, snapshotRows, rn.prepareIdle(ctx, s, b.KV)); err != nil {
			return maxBackoff
		}
	}
	if !rn.slots.stopUnused(s, b, limit, r) {
		return logtablet.MinRetentionInterval
	}
	return 0
}

// eraseTrimmed rewrites the snapshot and the objects of a primary-key bucket now. If that fails, a later sweep opens the bucket again.
func (rn *runner) eraseTrimmed(ctx context.Context, b *Bucket) {
	engine, err := rn.o.Streams.Engine(ctx)
	if err == nil {
		err = errors.Join(limited(ctx, rn.snapshots, b.KV.Purge), engine.Purge(ctx, streamOf(rn.o.Meta.View(), b.slot.id).id))
	}
	if err != nil && ctx.Err() == nil {
		rn.o.Log.Warn("trimmed rows of a bucket were not erased; retrying later", "bucket", b.slot.id, "error", err)
	}
}

// prepareIdle takes a place among the snapshots only if it may upload one.
func (rn *runner) prepareIdle(ctx context.Context, s *slot, kv *kvtablet.Tablet) error {
	isCheap := kv.IsCheapToReplay()
	if (!isCheap || rn.stored.snapshotSize(s.id) >= minShrinkBytes) && !rn.slots.isUrgent(s) { // a closed bucket gets no other chance
		if err := limited(ctx, rn.snapshots, func(ctx context.Context) error { return shrink(ctx, kv) }); err != nil {
			return err
		}
	}
	if isCheap {
		return kv.PrepareIdle(ctx)
	}
	return limited(ctx, rn.snapshots, kv.PrepareIdle)
}

// shrink removes overwritten rows from the snapshot, if they are many.
func shrink(ctx context.Context, kv *kvtablet.Tablet) error {
	if err := kv.Shrink(ctx); err != nil || !kv.SnapshotDue() {
		return err
	}
	return kv.SnapshotFlushed(ctx)
}

// Idle describes a bucket that is closed because it is idle, whichever node leads it, as of this node's metadata, or that this
// node is closing for that reason. It returns false for a bucket that is open, or must be opened to tell.
func (h *Host) Idle(id meta.BucketID) (summary logtablet.Summary, leaderEpoch int32, ok bool) {
	return h.slots.describeIdle(id)
}

// HasNoRows reports whether a primary-key bucket's stored snapshot shows that it has no current rows at an offset.
func (h *Host) HasNoRows(id meta.BucketID, offset int64) bool {
	return h.stored.hasNoRows(id, offset)
}

// StoredRows returns the number of current rows of a primary-key bucket at an offset, if the metadata has that.
func (h *Host) StoredRows(id meta.BucketID, offset int64) (rows int64, known bool) {
	return h.stored.storedRows(id, offset)
}

// MostRows bounds the current rows of a primary-key bucket at an offset, from the metadata alone.
func (h *Host) MostRows(id meta.BucketID, offset int64) int64 {
	snapshot := kvtablet.DescribeSnapshot(tablecatalog.Snapshots{Log: h.o.Meta}, manifestKey(id))
	if snapshot.Rows < 0 || snapshot.Offset > offset {
		return offset
	}
	return snapshot.Rows + offset - snapshot.Offset
}

// Peek returns a bucket that is open on this node, or else a channel that is closed when that may have changed. It
// neither opens the bucket nor counts as its use.
func (h *Host) Peek(id meta.BucketID) (*Bucket, <-chan struct{}) { return h.slots.peek(id) }
