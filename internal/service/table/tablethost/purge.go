package tablethost

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// closeWait is how long [Host.Purge] waits for an empty bucket's users, so that it can close it.
const closeWait = 10 * time.Second

// Purge rewrites the objects and the snapshot of a bucket that this node leads without its deleted rows and dropped columns. It first
// trims a changelog to an offset, since that has the rows which its changes replace. [Host.Erase] deletes what Purge has replaced.
//
// It returns sentences about what it had to leave.
func (h *Host) Purge(ctx context.Context, id meta.BucketID, changelogEnd int64) (left []string, err error) {
	table, err := h.o.Catalog.ByID(id.Table)
	if err != nil || h.stored.hasNothingToPurge(table, id, changelogEnd) {
		return nil, err
	}
	b, err := h.Bucket(ctx, id)
	if err != nil {
		return nil, err
	}
	left, err = h.purgeOpen(ctx, table, b, changelogEnd)
	b.Release()
	isEmpty := b.Log.LogStart() == b.Log.LogEnd() && (b.KV == nil || h.HasNoRows(id, b.Log.LogEnd()))
	if err == nil && isEmpty && table.Partitioned && h.o.Meta.View().OpensOnDemand(id.Table) {
		h.slots.closeSoon(ctx, b.slot) // for RemoveEmptyPartitions
	}
	return left, err
}

func (h *Host) purgeOpen(ctx context.Context, table *tablecatalog.Table, b *Bucket, changelogEnd int64) (left []string, err error) {
	engine, err := h.o.Streams.Engine(ctx)
	if err != nil {
		return nil, err
	}
	id := b.slot.id
	placed, _ := h.o.Meta.View().Bucket(id)
	purgeTrimmed := func() error { return engine.Purge(ctx, placed.Stream) }
	if b.KV != nil {
		left, err = h.purgeCurrentRows(ctx, id, b, changelogEnd)
	} else {
		left, err = h.purgeFirstBatch(ctx, id, b)
	}
	if err != nil {
		return nil, err
	}
	if err := purgeTrimmed(); err != nil {
		return nil, err
	}
	if b.KV == nil && kvtablet.HasDroppedColumns(table.Versions) {
		err = h.eraseDroppedColumns(ctx, b.Log, table.Versions, purgeTrimmed)
	}
	return left, err
}

// hasNothingToPurge saves opening most idle buckets.
func (ss *storedState) hasNothingToPurge(table *tablecatalog.Table, id meta.BucketID, changelogEnd int64) bool {
	view := ss.o.Meta.View()
	placed, exists := view.Bucket(id)
	s, _ := view.Stream(placed.Stream)
	extent, err := ExtentOf(view, id)
	if !exists || err != nil || s.Opened || ss.awaitsErasure(view, id) || max(changelogEnd, extent.Start) > s.Start {
		return false
	}
	if s.End > 0 && (table.Options.VersionedDeletes || kvtablet.HasDroppedColumns(table.Versions)) {
		return false
	}
	return s.Start == 0 || s.Start == s.End
}

// closeSoon closes a bucket that opens on demand, unless it is used for longer than closeWait.
func (st *slotTable) closeSoon(ctx context.Context, s *slot) {
	st.mu.Lock()
	s.evict(true)
	st.mu.Unlock()
	select {
	case <-s.done:
	case <-time.After(closeWait):
	case <-ctx.Done():
	}
}

func (h *Host) purgeCurrentRows(ctx context.Context, id meta.BucketID, b *Bucket, changelogEnd int64) (left []string, err error) {
	if err := b.Trim(ctx, changelogEnd); err != nil {
		return nil, err
	}
	var tombstones kvtablet.Tombstones
	err = limited(ctx, h.runner.snapshots, func(ctx context.Context) (err error) {
		tombstones, err = b.KV.Erase(ctx)
		return err
	})
	if err != nil {
		return nil, err
	}
	if tombstones.Count > 0 {
		left = append(left, fmt.Sprintf("--delete-retention keeps the keys and versions of deleted rows: %d; purge again after %s",
			tombstones.Count, formatTime(tombstones.ExpireMs+time.Second.Milliseconds())))
	}
	if kvtablet.DescribeSnapshot(tablecatalog.Snapshots{Log: h.o.Meta}, manifestKey(id)).Purged < changelogEnd {
		left = append(left, "a scan that is still running keeps replaced rows in its snapshot; purge again when that has ended")
	}
	return left, nil
}

// purgeFirstBatch deals with a trim into a batch, which is stored whole. If the lake has the batch's other rows, it leaves the log.
func (h *Host) purgeFirstBatch(ctx context.Context, id meta.BucketID, b *Bucket) (left []string, err error) {
	extent, err := ExtentOf(h.o.Meta.View(), id)
	if err != nil {
		return nil, err
	}
	if extent.Start > b.Log.LogStart() { // a trim was interrupted, or waits for a view that has not caught up
		if err := b.Log.Trim(ctx, extent.Start); err != nil {
			return nil, err
		}
	}
	start := b.Log.LogStart()
	if start == 0 || start == b.Log.HighWatermark() {
		return nil, nil
	}
	read, err := b.Log.Read(ctx, logtablet.ReadRequest{From: start, To: start + 1, MaxBytes: 1})
	if errors.Is(err, logtablet.ErrOffsetOutOfRange) && b.Log.LogStart() > start { // rows have left the log meanwhile
		return h.purgeFirstBatch(ctx, id, b)
	}
	if err != nil {
		return nil, err
	}
	batch := read.Batches[0].Header()
	if batch.BaseOffset >= extent.Start {
		return nil, nil
	}
	if h.o.Lake != nil && h.retainer.retention(id.Table).CopyAge > 0 {
		if err := h.retainer.evictTo(ctx, id, b.Log, batch.End()); err != nil {
			return nil, err
		}
	}
	if b.Log.LogStart() >= batch.End() {
		return nil, nil
	}
	return []string{fmt.Sprintf("the trimmed offsets %d to %d share a stored batch with later rows; trim to offset %d, or give the table a lake, "+
		"and purge again", batch.BaseOffset, extent.Start-1, batch.End())}, nil
}
