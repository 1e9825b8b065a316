package tablethost

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/base/timerheap"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

const (
	// concurrentVisits leaves most of the concurrent opens to callers.
	concurrentVisits = 4
	visitTimeout     = time.Minute
	removalsPerCall  = 256
)

// idleBucket is what the host remembers of a closed bucket.
type idleBucket struct {
	logtablet.Summary
	retained logtablet.Retention // that was applied last
	unusedAt time.Time           // when it was closed because its callers had gone, or zero
}

// tableSweep is the state of a table between two sweeps.
type tableSweep struct {
	policy
	timer   timerheap.Timer
	emptied map[meta.DropEmptyPartition]bool
}

// sweeper maintains the buckets that are closed. It has no lock, since one goroutine owns its tables and timers.
type sweeper struct {
	o          *Options
	stored     *storedState
	retainer   *retainer
	slots      *slotTable
	reconciler *reconciler

	engine atomic.Pointer[stream.Engine] // the last that a sweep has seen

	tables map[meta.TableID]*tableSweep
	timers timerheap.Heap // in ns since began
	began  time.Time
	visits errgroup.Group // of all tables
}

// sweep applies retention to the buckets that are closed, and removes the partitions that it has emptied, until ctx ends.
func (sw *sweeper) sweep(ctx context.Context) {
	sw.visits.SetLimit(concurrentVisits)
	for ctx.Err() == nil {
		sw.followTables(ctx)
		if timer := sw.timers.Take(sw.now()); timer != nil {
			timer.Fire(sw.now())
			continue
		}
		var due <-chan time.Time
		if at, isSet := sw.timers.Next(); isSet {
			due = time.After(time.Duration(at - sw.now()))
		}
		select {
		case <-due:
		case <-sw.reconciler.wakeSweep:
		case <-ctx.Done():
		}
	}
	_ = sw.visits.Wait() // they return no errors
}

func (sw *sweeper) now() int64 { return int64(time.Since(sw.began)) }

// followTables makes the sweeps of new and changed tables due, and ends those of dropped ones.
func (sw *sweeper) followTables(ctx context.Context) {
	for id, t := range sw.reconciler.takeUnswept() {
		if old := sw.tables[id]; old != nil {
			sw.timers.Stop(&old.timer)
			delete(sw.tables, id)
		}
		task := failing.Task{Kind: failing.Retention, Table: uint64(id), Part: "idle buckets"}
		if t == nil {
			sw.o.Failures.Report(task, 0, nil)
			continue
		}
		t.timer.Fire = func(int64) {
			err := sw.sweepTable(ctx, id, t)
			sw.o.Failures.Report(task, t.interval(), err)
			if err != nil && ctx.Err() == nil {
				sw.o.Log.Warn("retention of idle buckets failed; retrying", "table", id, "error", err)
			}
			sw.timers.Set(&t.timer, sw.now()+int64(t.interval()))
		}
		sw.tables[id] = t
		sw.timers.Set(&t.timer, sw.now())
	}
}

func (sw *sweeper) sweepTable(ctx context.Context, id meta.TableID, t *tableSweep) error {
	engine, err := sw.o.Streams.Engine(ctx) // which compacts and deletes objects, also while no bucket is open
	if err != nil {
		return err
	}
	sw.engine.Store(engine)
	table, exists := sw.o.Meta.View().TableByID(id)
	if !exists {
		return nil
	}
	for p := range table.Partitions() {
		for n, b := range p.Buckets() {
			bucket := meta.BucketID{Table: id, Partition: p.ID, Bucket: n}
			if ctx.Err() == nil && sw.o.leader(b) == sw.o.NodeID && sw.needsVisit(ctx, bucket, t.policy) {
				sw.visits.Go(func() error {
					sw.slots.visit(ctx, bucket)
					return nil
				})
			}
		}
	}
	if !table.Partitioned || t.retention.Age <= 0 {
		return nil
	}
	_ = sw.visits.Wait() // they return no errors
	return sw.removeEmptied(ctx, id, t)
}

// needsVisit reports whether a closed bucket has rows to expire, trim or erase, or was not closed cleanly.
func (sw *sweeper) needsVisit(ctx context.Context, id meta.BucketID, p policy) bool {
	view, r := sw.o.Meta.View(), p.retention
	b, _ := view.Bucket(id)
	s, _ := view.Stream(b.Stream)
	if sw.stored.staysClosed(view, id) {
		return false
	}
	if sw.stored.opensForErasure(id, r) || (!s.Opened && sw.stored.opensForExpiry(id, s.End, p.rowTTL)) {
		return true
	}
	if !s.Opened && s.Start == s.End {
		sw.slots.forgetIdle(id)
		return false
	}
	known, _, running := sw.slots.lookUp(id)
	if running != nil {
		return false
	}
	if s.Opened || known.LogStart != s.Start || known.HighWatermark != s.End {
		summary, _, ok := sw.slots.describeIdle(id)
		if !ok {
			return true
		}
		known = idleBucket{Summary: summary}
		sw.slots.rememberIdle(id, known)
	}
	now := sw.o.Now()
	expired := r.HasExpired(known.OldestMs(now), now)
	expired = expired && !sw.retainer.hold(id).Keeps(known.LogStart+1, known.Bytes)
	if expired && sw.retainer.waitsForLake(ctx, id, known.Summary) {
		return false
	}
	return expired || (known.retained != r && r.IsExceededBy(known.Bytes)) || sw.retainer.hasCopiedRows(ctx, id, known.Summary, r)
}

// removeEmptied drops the partitions that this sweep and the one before it found empty. The delay lets the readers of a
// changelog see that they have missed nothing. The leader of a partition's first bucket is in charge.
func (sw *sweeper) removeEmptied(ctx context.Context, id meta.TableID, t *tableSweep) error {
	view := sw.o.Meta.View()
	table, exists := view.TableByID(id)
	if !exists {
		return nil
	}
	// A rebuild counts the rows that it has copied by the ends of the buckets, and those rows may have expired.
	lifecycle, err := tablecatalog.LifecycleOf(view, table)
	if err != nil {
		return err
	}
	var commands []meta.Command
	emptied := map[meta.DropEmptyPartition]bool{}
	for p := range table.Partitions() {
		if first, _ := p.Bucket(0); sw.o.leader(first) != sw.o.NodeID {
			continue
		}
		if appended := sw.stored.emptiedRows(view, table, p); appended > 0 && isClosed(view, p) && !sw.isHeld(view, id, p) {
			command := meta.DropEmptyPartition{Table: id, Partition: p.ID, Appended: appended}
			emptied[command] = true
			if t.emptied[command] && lifecycle.Phase != tablecatalog.Staged {
				commands = append(commands, command)
			}
		}
	}
	t.emptied = emptied
	ctx, cancel := context.WithTimeout(ctx, visitTimeout)
	defer cancel()
	if err := sw.stored.noteClientWrites(ctx, view, table, commands); err != nil {
		return err
	}
	for some := range slices.Chunk(commands, removalsPerCall) {
		_, proposeErr := sw.o.Meta.Propose(ctx, some...) // a partition that was used meanwhile is rejected
		err = errors.Join(err, proposeErr)
	}
	return err
}

// isHeld reports whether a job has yet to reach the end of a partition. Without the partition, it could not tell what it has missed.
func (sw *sweeper) isHeld(view *meta.State, table meta.TableID, p *meta.Partition) bool {
	for n, b := range p.Buckets() {
		s, _ := view.Stream(b.Stream)
		id := meta.BucketID{Table: table, Partition: p.ID, Bucket: n}
		if sw.retainer.hold(id).Keeps(s.End, 0) || sw.retainer.viewHold(id).NeedsPartition {
			return true
		}
	}
	return false
}

func isClosed(view *meta.State, p *meta.Partition) bool {
	for _, b := range p.Buckets() {
		if s, _ := view.Stream(b.Stream); s.Opened {
			return false
		}
	}
	return true
}
