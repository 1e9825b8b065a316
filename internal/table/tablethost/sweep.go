package tablethost

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/base/timerheap"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/meta"
)

const (
	// concurrentVisits leaves most of the concurrent opens to callers.
	concurrentVisits = 4
	visitTimeout     = time.Minute
	removalsPerCall  = 256
)

// idleBucket is what the host remembers of a closed bucket.
type idleBucket struct {
	tablet.Summary
	retained tablet.Retention // that was applied last
	unusedAt time.Time        // when it was closed because its callers had gone, or zero
}

// tableSweep is the state of a table between two sweeps.
type tableSweep struct {
	retention tablet.Retention
	timer     timerheap.Timer
	emptied   map[meta.DropEmptyPartition]bool
}

// sweeper is the state of [Host.sweep].
type sweeper struct {
	host   *Host
	tables map[meta.TableID]*tableSweep
	timers timerheap.Heap // in ns since began
	began  time.Time
	visits errgroup.Group // of all tables
}

// sweep applies retention to the buckets that are closed, and removes the partitions that it has emptied, until ctx ends.
func (h *Host) sweep(ctx context.Context) {
	s := &sweeper{host: h, tables: map[meta.TableID]*tableSweep{}, began: time.Now()}
	s.visits.SetLimit(concurrentVisits)
	for ctx.Err() == nil {
		s.followTables(ctx)
		if timer := s.timers.Take(s.now()); timer != nil {
			timer.Fire(s.now())
			continue
		}
		var due <-chan time.Time
		if at, isSet := s.timers.Next(); isSet {
			due = time.After(time.Duration(at - s.now()))
		}
		select {
		case <-due:
		case <-h.wakeSweep:
		case <-ctx.Done():
		}
	}
	_ = s.visits.Wait() // they return no errors
}

func (s *sweeper) now() int64 { return int64(time.Since(s.began)) }

// followTables makes the sweeps of new and changed tables due, and ends those of dropped ones.
func (s *sweeper) followTables(ctx context.Context) {
	h := s.host
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.unswept) == 0 {
		return
	}
	for id := range h.unswept {
		if old := s.tables[id]; old != nil {
			s.timers.Stop(&old.timer)
			delete(s.tables, id)
		}
		if !h.reconciled.OpensOnDemand(id) {
			continue
		}
		t := &tableSweep{retention: h.retentions[id]}
		t.timer.Fire = func(int64) {
			err := s.sweepTable(ctx, id, t)
			h.o.Failures.Report(failing.Task{Kind: failing.Retention, Table: uint64(id), Part: "idle buckets"}, t.retention.Interval(), err)
			if err != nil && ctx.Err() == nil {
				h.o.Log.Warn("retention of idle buckets failed; retrying", "table", id, "error", err)
			}
			s.timers.Set(&t.timer, s.now()+int64(t.retention.Interval()))
		}
		s.tables[id] = t
		s.timers.Set(&t.timer, s.now())
	}
	h.unswept = map[meta.TableID]bool{}
}

func (s *sweeper) sweepTable(ctx context.Context, id meta.TableID, t *tableSweep) error {
	h := s.host
	engine, err := h.o.Streams.Engine(ctx) // which compacts and deletes objects, also while no bucket is open
	if err != nil {
		return err
	}
	h.engine.Store(engine)
	table, exists := h.o.Meta.View().TableByID(id)
	if !exists {
		return nil
	}
	for p := range table.Partitions() {
		for n, b := range p.Buckets() {
			bucket := meta.BucketID{Table: id, Partition: p.ID, Bucket: n}
			if ctx.Err() == nil && h.Leader(b) == h.o.NodeID && h.needsVisit(ctx, bucket, t.retention) {
				s.visits.Go(func() error {
					h.visit(ctx, bucket)
					return nil
				})
			}
		}
	}
	if !table.Partitioned || t.retention.Age <= 0 {
		return nil
	}
	_ = s.visits.Wait() // they return no errors
	return h.removeEmptied(ctx, id, t)
}

// needsVisit reports whether a closed bucket has rows to trim or erase, or was not closed cleanly.
func (h *Host) needsVisit(ctx context.Context, id meta.BucketID, r tablet.Retention) bool {
	view := h.o.Meta.View()
	b, _ := view.Bucket(id)
	s, _ := view.Stream(b.Stream)
	if h.opensForErasure(id, r) {
		return true
	}
	if !s.Opened && s.Start == s.End {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.slots[id] == nil { // one that is closing needs its entry
			delete(h.idle, id)
		}
		return false
	}
	h.mu.Lock()
	known, running := h.idle[id], h.slots[id] != nil
	h.mu.Unlock()
	if running {
		return false
	}
	if s.Opened || known.LogStart != s.Start || known.HighWatermark != s.End {
		summary, _, ok := h.Idle(id)
		if !ok {
			return true
		}
		known = idleBucket{Summary: summary}
		h.mu.Lock()
		if h.slots[id] == nil && h.leads(h.o.Meta.View(), id) {
			h.idle[id] = known
		}
		h.mu.Unlock()
	}
	now := h.o.Now()
	expired := r.HasExpired(known.OldestMs(now), now)
	expired = expired && !h.hold(id).Keeps(known.LogStart+1, known.Bytes)
	if expired && h.waitsForLake(ctx, id, known.Summary) {
		return false
	}
	return expired || (known.retained != r && r.IsExceededBy(known.Bytes)) || h.hasCopiedRows(ctx, id, known.Summary, r)
}

// visit opens a bucket, which applies its retention and closes again unless a caller uses it.
func (h *Host) visit(ctx context.Context, id meta.BucketID) {
	h.mu.Lock()
	h.ensure(id)
	s := h.slots[id]
	h.mu.Unlock()
	for timeout := time.After(visitTimeout); s != nil; {
		h.mu.Lock()
		var changed <-chan struct{}
		if h.slots[id] == s && s.err == nil && s.used.IsZero() {
			changed = h.await(id)
		}
		h.mu.Unlock()
		if changed == nil { // the slot has ended, or goes on by itself
			return
		}
		select {
		case <-changed:
		case <-timeout:
			return
		case <-ctx.Done():
			return
		}
	}
}

// removeEmptied drops the partitions that this sweep and the one before it found empty. The delay lets the readers of a
// changelog see that they have missed nothing. The leader of a partition's first bucket is in charge.
func (h *Host) removeEmptied(ctx context.Context, id meta.TableID, t *tableSweep) error {
	view := h.o.Meta.View()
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
		if first, _ := p.Bucket(0); h.Leader(first) != h.o.NodeID {
			continue
		}
		if appended := h.emptiedRows(view, table, p); appended > 0 && isClosed(view, p) {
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
	if err := h.noteClientWrites(ctx, view, table, commands); err != nil {
		return err
	}
	for some := range slices.Chunk(commands, removalsPerCall) {
		_, proposeErr := h.o.Meta.Propose(ctx, some...) // a partition that was used meanwhile is rejected
		err = errors.Join(err, proposeErr)
	}
	return err
}

// emptiedRows returns how many rows were ever appended to a partition whose committed logs hold none now, and otherwise 0.
func (h *Host) emptiedRows(view *meta.State, table *meta.Table, p *meta.Partition) (appended int64) {
	for n, b := range p.Buckets() {
		s, _ := view.Stream(b.Stream)
		if s.Start < s.End {
			return 0
		}
		if e, err := ExtentOf(view, meta.BucketID{Table: table.ID, Partition: p.ID, Bucket: n}); err != nil || e.NeedsLake() {
			return 0
		}
		if table.Kind == meta.PrimaryKeyTable && !h.isDisposable(meta.BucketID{Table: table.ID, Partition: p.ID, Bucket: n}, s.End) {
			return 0
		}
		appended += s.End
	}
	return appended
}

func isClosed(view *meta.State, p *meta.Partition) bool {
	for _, b := range p.Buckets() {
		if s, _ := view.Stream(b.Stream); s.Opened {
			return false
		}
	}
	return true
}
