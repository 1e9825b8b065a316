package lakehost

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
)

// maintenanceTime is how long a round goes on compacting before new rows get their turn.
const maintenanceTime = 20 * time.Second

// trim removes what the table no longer has, without the compaction for which loads must not wait. It returns the buckets in which
// that has failed, which [round.maintain] tries again and reports.
func (r *round) trim(ctx context.Context) (bucketErrors, error) {
	failed := bucketErrors{}
	if !r.isLoaded || !lacksTrims(r.host.o.Meta.View(), r.table.Table, r.lake) {
		return failed, nil
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	_, err := r.compact(ctx, failed, func(meta.BucketID) laketable.Effort { return laketable.TrimOnly })
	return failed, err
}

// maintain removes from the lake what the table no longer has, and compacts it. A bucket that fails is only trimmed until its
// backoff has passed, since each try may read much.
func (r *round) maintain(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if r.lake.NeedsCheckpoint(r.host.definition(r.table), r.host.o.Policy) {
		if err := r.commit(ctx, nil, time.Time{}); err != nil {
			return err
		}
	}
	postponed := r.owner.maintaining.backingOff()
	failed := r.applyRetention(ctx)
	if err := r.shareFiles(ctx, time.Now().Add(maintenanceTime)); err != nil {
		return err
	}
	for began := time.Now(); time.Since(began) < maintenanceTime; {
		changed, err := r.compact(ctx, failed, func(id meta.BucketID) laketable.Effort {
			if postponed[id] {
				return laketable.TrimOnly
			}
			return laketable.Compact
		})
		if err != nil {
			return err
		}
		r.isMaintained = !changed
		if !changed || r.owner.loads.waiting() {
			break
		}
	}
	if err := ctx.Err(); err != nil { // which says nothing about a bucket
		return err
	}
	r.owner.maintaining.report(r.table.Table, failed, postponed)
	return nil
}

// compact commits one step of maintenance, and reports whether it has changed a bucket. It adds to the buckets that have failed.
func (r *round) compact(ctx context.Context, failed bucketErrors, effortFor func(meta.BucketID) laketable.Effort) (changed bool, err error) {
	view := r.host.o.Meta.View()
	if _, exists := view.TableByID(r.table.ID); !exists {
		return false, nil
	}
	var changes []laketable.Change
	err = r.host.admitted(ctx, min(minTaskBytes+parquetExpansion*r.state.Bytes, taskBytes), func() error {
		m := r.lake.NewMaintenance(r.host.definition(r.table), r.host.o.Policy)
		m.Outdated = r.outdated
		for b := range r.lake.Offsets() { // in random order, so that no bucket always misses the budget
			id := bucketID(r.table.Table, b)
			effort := effortFor(id)
			if failed[id] != nil {
				effort = laketable.TrimOnly
			}
			change, err := r.maintainBucket(ctx, view, m, b, effort)
			failed.add(id, err)
			if !change.Empty() {
				changes = append(changes, change)
			}
		}
		return nil
	})
	if err != nil {
		return false, err
	}
	return len(changes) > 0, r.commit(ctx, changes, time.Time{})
}

// maintainBucket returns a change that is valid even with an error.
func (r *round) maintainBucket(
	ctx context.Context, view *meta.State, m *laketable.Maintenance, b laketable.Bucket, effort laketable.Effort,
) (change laketable.Change, err error) {
	id := bucketID(r.table.Table, b)
	if _, exists := view.Bucket(id); !exists {
		return m.Drop(b), nil
	}
	extent, err := tablethost.ExtentOf(view, id)
	if err != nil {
		return change, err
	}
	err = supervisor.Guard(r.host.o.Log, func() (err error) {
		change, err = m.Bucket(ctx, b, r.firstStored(id, extent), effort)
		return err
	})
	return change, adviseRepair(err)
}

// firstStored returns the offset up to which a bucket is trimmed. Removed rows that only the lake has stay for the views that need
// them, unless an engine waits to load the table, which must not find them.
func (r *round) firstStored(id meta.BucketID, extent tablethost.Extent) int64 {
	stored := extent.StoredFrom(r.host.viewHold(id), r.host.o.Now())
	if running := r.owner.loads.underWay(); stored >= extent.Evicted || (running != nil && running.isAsked) {
		return extent.Start
	}
	return stored
}

func (h *Host) viewHold(id meta.BucketID) tablethost.ViewHold {
	if h.o.ViewHold == nil {
		return tablethost.ViewHold{}
	}
	return h.o.ViewHold(id)
}

// evicted returns the extents of the buckets that have rows only in the lake, and the errors of those that may have.
func (r *round) evicted() (map[meta.BucketID]tablethost.Extent, bucketErrors) {
	extents := map[meta.BucketID]tablethost.Extent{}
	failed := bucketErrors{}
	view := r.host.o.Meta.View()
	t, exists := view.TableByID(r.table.ID)
	if !exists || t.Kind != meta.LogTable {
		return extents, failed
	}
	for _, b := range allBuckets(t) {
		extent, err := tablethost.ExtentOf(view, b.id)
		failed.add(b.id, err)
		if extent.NeedsLake() {
			extents[b.id] = extent
		}
	}
	return extents, failed
}

// applyRetention expires rows that are only in the lake. The leaders of the buckets expire those in their logs.
func (r *round) applyRetention(ctx context.Context) bucketErrors {
	if r.table.Options.RetentionMs == 0 && r.table.Options.RetentionBytes == 0 {
		return bucketErrors{}
	}
	extents, failed := r.evicted()
	definition := r.host.definition(r.table)
	for id, extent := range extents {
		err := supervisor.Guard(r.host.o.Log, func() error { return r.expire(ctx, definition, id, extent) })
		if _, exists := r.host.o.Meta.View().Bucket(id); exists {
			failed.add(id, err)
		}
	}
	return failed
}

// expire raises the start of a bucket's extent as far as the retention allows. If the file in which the retention ends cannot be
// read, the files before it still expire.
func (r *round) expire(ctx context.Context, definition laketable.Definition, id meta.BucketID, extent tablethost.Extent) (err error) {
	options := r.table.Options
	var start int64
	if options.RetentionMs > 0 && !r.host.o.Policy.IsExpiryPaused() {
		nowMs := r.host.o.Now().UnixMilli()
		start, _, err = r.lake.OffsetForTime(ctx, definition, bucketOf(id), nowMs-options.RetentionMs)
		start = max(start, logtablet.StoredOffsetOlderThan(tablecatalog.Snapshots{Log: r.host.o.Meta}, id.WriterSnapshotKey(), options.RetentionMs, nowMs))
		start = r.host.unlessHeld(id, start)
	}
	if options.RetentionBytes > 0 && !r.host.o.Policy.IsExpiryPaused() {
		start = max(start, r.lake.OffsetForBytes(bucketOf(id), options.RetentionBytes))
	}
	start = notPastLost(r.lake, bucketOf(id), start)
	return errors.Join(err, tablethost.RemoveRows(ctx, r.host.o.Meta, id, min(start, extent.Evicted), r.host.viewHold(id), r.host.o.Now()))
}

// unlessHeld lowers the offset up to which retention by age would expire a bucket.
func (h *Host) unlessHeld(id meta.BucketID, offset int64) int64 {
	if h.o.Hold == nil {
		return offset
	}
	if hold := h.o.Hold(id); hold.Keeps(offset, 0) {
		return hold.From
	}
	return offset
}

// sweep deletes the files that no snapshot uses.
func (r *round) sweep(ctx context.Context) error {
	if r.lake == nil || !r.state.Published() {
		return nil
	}
	if r.owner.sweptPrefix != r.state.Prefix {
		r.owner.sweeper = laketable.Sweeper{}
		r.owner.sweptPrefix = r.state.Prefix
	}
	r.owner.sweeper.Held = r.owner.holds.versions(r.host.o.Now())
	r.owner.sweeper.KeepCutOff = lakestate.KeepsCutOff(r.host.o.Meta.View(), r.table.ID)
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return r.host.committing(ctx, func() error {
		_, err := r.owner.sweeper.Sweep(ctx, r.lake, r.host.o.Policy)
		return err
	})
}

// dropUnlessNeeded retires a lake that is switched off, unless it has the only copy of some rows. A leader raises an extent
// before it looks for the mark, and this sets the mark before it looks at the extents, so one of them gives way.
func (r *round) dropUnlessNeeded(ctx context.Context) error {
	for {
		extents, failed := r.evicted()
		needed := len(extents) > 0
		next := r.state
		next.Dropped = !needed
		switch {
		case len(failed) > 0:
			return failed.join(r.table.Table)
		case next.Dropped != r.state.Dropped:
			if err := r.swap(ctx, next); err != nil {
				return err
			}
		case needed:
			return nil
		default:
			ctx, cancel := context.WithTimeout(ctx, callTimeout)
			err := lakestate.Retire(ctx, r.host.o.Meta, r.table.ID, r.state, r.host.o.Now().UnixMilli())
			cancel()
			r.state = lakestate.State{}
			return err
		}
	}
}
