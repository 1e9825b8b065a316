package tablethost

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/table/kvtablet"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/meta"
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
	b.host.mu.Lock()
	defer b.host.mu.Unlock()
	if b.slot.open != b {
		return false
	}
	b.slot.holders++
	return true
}

// Release ends one hold. Appends that were submitted are completed before the bucket is closed.
func (b *Bucket) Release() {
	if b.reader != nil {
		b.host.releaseReader(b.reader)
		return
	}
	b.host.mu.Lock()
	defer b.host.mu.Unlock()
	b.slot.holders--
	b.slot.used = time.Now()
}

// stopIfIdle stops the slot of a bucket that has been idle for long enough. It returns when to ask again.
func (h *Host) stopIfIdle(ctx context.Context, s *slot, b *Bucket, r tablet.Retention) time.Duration {
	if !h.o.Meta.View().OpensOnDemand(s.id.Table) {
		return tablet.MaxRetentionInterval
	}
	erases := h.opensForErasure(s.id, r)
	if erases && !h.isUrgent(s) {
		h.endVisit(s)
		return idleTime
	}
	limit := idleTime
	if s.recurring {
		limit = recurringIdleTime
	}
	isPartition := s.id.Partition != meta.NoPartition
	switch {
	case b.KV == nil && h.hasTooManyOpen(): // primary-key buckets have their own bound
		limit = tablet.MinRetentionInterval
	case isPartition && r.Age > 0 && b.Log.LogStart() == b.Log.LogEnd() && (b.KV == nil || h.HasNoRows(s.id, b.Log.LogEnd())):
		limit = min(limit, max(r.Age, tablet.MinRetentionInterval)) // so that the partition is removed in proportion to its retention
	case b.KV != nil:
		bytes := h.snapshotSize(s.id) + b.KV.ReplayBytes()
		limit += time.Duration(bytes>>20) * idleTimePerMiB
		if !isPartition && bytes >= largeBytes {
			h.endVisit(s)
		}
	}
	h.mu.Lock()
	left := s.untilIdle(limit)
	h.mu.Unlock()
	if left > 0 {
		return left
	}
	if b.Log.HighWatermark() < b.Log.LogEnd() {
		b.Log.Expedite()
		return tablet.MinRetentionInterval // a move of the high watermark ends the wait
	}
	if b.KV != nil { // while callers can still use the bucket
		ctx, cancel := context.WithTimeout(ctx, maintenanceTimeout)
		defer cancel()
		if erases { // others need its memory, so it cannot wait for the next compaction
			h.eraseTrimmed(ctx, b)
		}
		if err := h.track(ctx, s.id, snapshotRows, h.prepareIdle(ctx, s, b.KV)); err != nil {
			return maxBackoff
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.untilIdle(limit) > 0 || b.Log.HighWatermark() < b.Log.LogEnd() {
		return tablet.MinRetentionInterval
	}
	s.slotState = slotState{}
	s.stop()
	closed := idleBucket{Summary: b.Log.Summary(), retained: r}
	if !s.used.IsZero() && !s.evicting() {
		closed.unusedAt = time.Now()
	}
	h.idle[s.id] = closed
	return 0
}

// endVisit keeps a bucket that only a sweep has opened for as long as one that a caller has used, and lets the sweep go on.
func (h *Host) endVisit(s *slot) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.used.IsZero() {
		s.used = time.Now()
		h.wakeAwaiting(s.id)
	}
}

// snapshotSize returns the bytes that opening a primary-key bucket downloads.
func (h *Host) snapshotSize(id meta.BucketID) int64 {
	return kvtablet.DescribeSnapshot(tablecatalog.Snapshots{Log: h.o.Meta}, manifestKey(id)).Bytes
}

// hasTooManyOpen reports whether the open buckets exceed their share of the memory. A backfill can open thousands within idleTime.
func (h *Host) hasTooManyOpen() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return int64(len(h.slots))*openBucketBytes > h.o.Memory.Bytes(memplan.OpenBuckets)
}

// eraseTrimmed rewrites the snapshot and the objects of a primary-key bucket now. If that fails, a later sweep opens the bucket again.
func (h *Host) eraseTrimmed(ctx context.Context, b *Bucket) {
	engine, err := h.o.Streams.Engine(ctx)
	if err == nil {
		err = errors.Join(limited(ctx, h.snapshots, b.KV.Purge), engine.Purge(ctx, streamOf(h.o.Meta.View(), b.slot.id).id))
	}
	if err != nil && ctx.Err() == nil {
		h.o.Log.Warn("trimmed rows of a bucket were not erased; retrying later", "bucket", b.slot.id, "error", err)
	}
}

// prepareIdle takes a place among the snapshots only if it may upload one.
func (h *Host) prepareIdle(ctx context.Context, s *slot, kv *kvtablet.Tablet) error {
	isCheap := kv.IsCheapToReplay()
	if (!isCheap || h.snapshotSize(s.id) >= minShrinkBytes) && !h.isUrgent(s) { // a closed bucket gets no other chance
		if err := limited(ctx, h.snapshots, func(ctx context.Context) error { return shrink(ctx, kv) }); err != nil {
			return err
		}
	}
	if isCheap {
		return kv.PrepareIdle(ctx)
	}
	return limited(ctx, h.snapshots, kv.PrepareIdle)
}

// shrink removes overwritten rows from the snapshot, if they are many.
func shrink(ctx context.Context, kv *kvtablet.Tablet) error {
	if err := kv.Shrink(ctx); err != nil || !kv.SnapshotDue() {
		return err
	}
	return kv.SnapshotFlushed(ctx)
}

// opensForErasure reports whether a bucket must be open to erase trimmed rows. Removing its partition would do that sooner.
func (h *Host) opensForErasure(id meta.BucketID, r tablet.Retention) bool {
	view := h.o.Meta.View()
	if !h.awaitsErasure(view, id) {
		return false
	}
	table, _ := view.TableByID(id.Table)
	if table == nil {
		return false
	}
	p, exists := table.Partition(id.Partition)
	return exists && (!table.Partitioned || r.Age <= 0 || h.emptiedRows(view, table, p) == 0)
}

// untilIdle returns how long a bucket stays open if nobody uses it. The caller holds Host.mu.
func (s *slot) untilIdle(limit time.Duration) time.Duration {
	switch {
	case s.holders > 0:
		return limit
	case s.used.IsZero():
		return 0
	case s.evicting() && s.urgent:
		return 0
	case s.evicting(): // a bucket that is polled stays open
		limit = tablet.MinRetentionInterval
	}
	return limit - time.Since(s.used)
}

// Idle describes a bucket that is closed because it is idle, whichever node leads it, as of this node's metadata, or that this
// node is closing for that reason. It returns false for a bucket that is open, or must be opened to tell.
func (h *Host) Idle(id meta.BucketID) (summary tablet.Summary, leaderEpoch int32, ok bool) {
	h.mu.Lock()
	known, stopped := h.idle[id]
	closing := stopped && h.slots[id] != nil
	h.mu.Unlock()
	view := h.o.Meta.View()
	b, exists := view.Bucket(id)
	s, _ := view.Stream(b.Stream)
	if exists && closing { // closing wakes the bucket's tails before the metadata shows it, and they must not open it again
		return known.Summary, int32(max(s.Epoch, 0)), true
	}
	if !exists || s.Opened || !view.OpensOnDemand(id.Table) {
		return summary, 0, false
	}
	summary, ok = tablet.StoredSummary(tablecatalog.Snapshots{Log: h.o.Meta}, id.WriterSnapshotKey(), s.Start, s.End)
	return summary, int32(max(s.Epoch, 0)), ok
}

// HasNoRows reports whether a primary-key bucket's stored snapshot shows that it has no current rows at an offset.
func (h *Host) HasNoRows(id meta.BucketID, offset int64) bool {
	snapshot := kvtablet.DescribeSnapshot(tablecatalog.Snapshots{Log: h.o.Meta}, manifestKey(id))
	return snapshot.Empty && snapshot.Offset == offset
}

// StoredRows returns the number of current rows of a primary-key bucket at an offset, if the metadata has that.
func (h *Host) StoredRows(id meta.BucketID, offset int64) (rows int64, known bool) {
	return kvtablet.StoredRows(tablecatalog.Snapshots{Log: h.o.Meta}, manifestKey(id), offset)
}

// MostRows bounds the current rows of a primary-key bucket at an offset, from the metadata alone.
func (h *Host) MostRows(id meta.BucketID, offset int64) int64 {
	snapshot := kvtablet.DescribeSnapshot(tablecatalog.Snapshots{Log: h.o.Meta}, manifestKey(id))
	if snapshot.Rows < 0 || snapshot.Offset > offset {
		return offset
	}
	return snapshot.Rows + offset - snapshot.Offset
}

// isDisposable is [Host.HasNoRows] for a bucket whose versioned deletes, if any, have expired too.
func (h *Host) isDisposable(id meta.BucketID, offset int64) bool {
	snapshot := kvtablet.DescribeSnapshot(tablecatalog.Snapshots{Log: h.o.Meta}, manifestKey(id))
	return snapshot.Empty && snapshot.Offset == offset && snapshot.TombstonesExpireMs < h.o.Now().UnixMilli()
}

// Peek returns a bucket that is open on this node, or else a channel that is closed when that may have changed. It
// neither opens the bucket nor counts as its use.
func (h *Host) Peek(id meta.BucketID) (*Bucket, <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s := h.slots[id]; s != nil && s.open != nil && s.open.Err() == nil && !superseded(h.o.Meta.View(), id, s.open) {
		return s.open, nil
	}
	if changed := h.o.Meta.Changes(); !h.leads(h.o.Meta.View(), id) {
		return nil, changed
	}
	return nil, h.await(id)
}

// await returns a channel that is closed when the slot of a bucket that this node leads opens, fails or ends, or the node no longer
// leads it. The caller holds h.mu.
func (h *Host) await(id meta.BucketID) <-chan struct{} {
	if h.awaited[id] == nil {
		h.awaited[id] = make(chan struct{})
	}
	return h.awaited[id]
}

// wakeAwaiting closes the channel of [Host.await]. The caller holds h.mu.
func (h *Host) wakeAwaiting(id meta.BucketID) {
	if c := h.awaited[id]; c != nil {
		close(c)
		delete(h.awaited, id)
	}
}
