package tablethost

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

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
}

// tableSweep is the state of a table between two sweeps.
type tableSweep struct {
	retention tablet.Retention
	due       time.Time
	emptied   map[meta.DropEmptyPartition]bool
}

// sweep applies retention to the buckets that are closed, and removes the partitions that it has emptied, until ctx ends.
func (h *Host) sweep(ctx context.Context) {
	sweeps := map[meta.TableID]*tableSweep{}
	for ctx.Err() == nil {
		h.mu.Lock()
		tables := h.swept
		h.mu.Unlock()
		for id := range sweeps {
			if _, exists := tables[id]; !exists {
				delete(sweeps, id)
				h.forgetLost(id)
			}
		}
		next := time.Now().Add(maxInterval)
		for id, retention := range tables {
			if sweeps[id] == nil || sweeps[id].retention != retention {
				sweeps[id] = &tableSweep{retention: retention}
			}
			t := sweeps[id]
			if !time.Now().Before(t.due) {
				if err := h.sweepTable(ctx, id, t); err != nil && ctx.Err() == nil {
					h.o.Log.Warn("retention of idle partitions failed; retrying", "table", id, "error", err)
				}
				t.due = time.Now().Add(interval(retention))
			}
			if t.due.Before(next) {
				next = t.due
			}
		}
		var due <-chan time.Time
		if len(tables) > 0 {
			due = time.After(time.Until(next))
		}
		select {
		case <-due:
		case <-h.wakeSweep:
		case <-ctx.Done():
		}
	}
}

// forgetLost forgets the closed buckets of a table that were dropped or have moved.
func (h *Host) forgetLost(table meta.TableID) {
	view := h.o.Meta.View()
	lost := func(id meta.BucketID) bool { return id.Table == table && !h.leads(view, id) }
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.idle, func(id meta.BucketID, _ idleBucket) bool { return lost(id) })
	for id := range h.awaited {
		if lost(id) {
			h.wakeAwaiting(id)
		}
	}
}

func (h *Host) sweepTable(ctx context.Context, id meta.TableID, t *tableSweep) error {
	if _, err := h.o.Streams.Engine(ctx); err != nil { // which compacts and deletes objects, also while no bucket is open
		return err
	}
	view := h.o.Meta.View()
	table, exists := view.TableByID(id)
	if !exists {
		return nil
	}
	h.forgetLost(id)
	var visits errgroup.Group
	visits.SetLimit(concurrentVisits)
	for p := range table.Partitions() {
		for n, b := range p.Buckets() {
			bucket := meta.BucketID{Table: id, Partition: p.ID, Bucket: n}
			if ctx.Err() == nil && h.Leader(b) == h.o.NodeID && h.needsVisit(ctx, bucket, t.retention) {
				visits.Go(func() error { return h.visit(ctx, bucket) })
			}
		}
	}
	if err := visits.Wait(); err != nil || t.retention.Age <= 0 {
		return err
	}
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
		delete(h.idle, id)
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
		if h.slots[id] == nil {
			h.idle[id] = known
		}
		h.mu.Unlock()
	}
	expired := r.Age > 0 && known.MinTimestamp < h.o.Now().Add(-r.Age).UnixMilli()
	expired = expired && !h.hold(id).Keeps(known.LogStart+1, known.Bytes)
	if expired && h.waitsForLake(ctx, id, known.Summary) {
		return false
	}
	return expired || (known.retained != r && oversized(r, known.Bytes)) || h.hasCopiedRows(ctx, id, known.Summary, r)
}

// visit opens a bucket, which applies its retention and closes again unless a caller uses it.
func (h *Host) visit(ctx context.Context, id meta.BucketID) error {
	h.mu.Lock()
	h.ensure(id)
	s := h.slots[id]
	h.mu.Unlock()
	for timeout := time.After(visitTimeout); s != nil; {
		h.mu.Lock()
		changed, busy := h.changed, s.err != nil || !s.used.IsZero()
		h.mu.Unlock()
		if busy { // the slot goes on by itself
			return nil
		}
		select {
		case <-changed:
		case <-s.done:
			return nil
		case <-timeout:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// removeEmptied drops the partitions that this sweep and the one before it found empty. The delay lets the readers of a
// changelog see that they have missed nothing. The leader of a partition's first bucket is in charge.
func (h *Host) removeEmptied(ctx context.Context, id meta.TableID, t *tableSweep) error {
	view := h.o.Meta.View()
	table, exists := view.TableByID(id)
	if !exists {
		return nil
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
			if t.emptied[command] {
				commands = append(commands, command)
			}
		}
	}
	t.emptied = emptied
	ctx, cancel := context.WithTimeout(ctx, visitTimeout)
	defer cancel()
	var err error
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
