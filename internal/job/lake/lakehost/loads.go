package lakehost

import (
	"context"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
)

// loadInterval is the least time between the starts of two rounds that loads cause.
const loadInterval = time.Second

// Refresh returns once the lake of a table that this node owns has its newest schema, and all rows and trims that were acknowledged
// before the call. It is for an engine's load of the table. Unlike [Host.Sync] it runs no round if nothing is missing, shares a
// round with other calls, and does not wait for compaction.
func (h *Host) Refresh(ctx context.Context, id meta.TableID) error {
	if !h.o.Standalone { // the ends of idle buckets are in the metadata
		if err := h.o.Meta.CatchUp(ctx); err != nil {
			return err
		}
	}
	o, err := h.ownerOf(ctx, id)
	if err != nil {
		return err
	}
	if !o.loads.waiting() && o.catchesUpUnasked(ctx) {
		return nil
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return o.await(ctx, o.loads.join(o.rouse))
}

// catchesUpUnasked reports whether the lake has all rows so far, at the latest when the round under way has committed.
func (o *owner) catchesUpUnasked(ctx context.Context) bool {
	t, err := o.host.o.Catalog.ByID(o.id)
	if err != nil {
		return false
	}
	lake, err := o.host.current(ctx, o.id)
	if err != nil {
		return false
	}
	missing, failed := o.host.targets(ctx, t.Table, lake, nil)
	if len(failed) > 0 {
		return false
	}
	view := o.host.o.Meta.View()
	running := o.loads.underWay()
	if o.host.has(ctx, view, t, missing) {
		return true
	}
	return running != nil && o.await(ctx, running) == nil && o.host.has(ctx, view, t, missing)
}

// has reports whether the current lake has a table's newest schema and the trims of a view, has reached some targets, and has no part
// of a statement.
func (h *Host) has(ctx context.Context, view *meta.State, t *tablecatalog.Table, targets []target) bool {
	lake, err := h.current(ctx, t.ID)
	if err != nil || lake == nil || lake.SchemaID() < t.Newest().ID || lacksTrims(view, t.Table, lake) {
		return false
	}
	for _, target := range targets {
		if lake.Offset(bucketOf(target.id)) < target.end {
			return false
		}
	}
	state, err := lakestate.Get(h.o.Meta.View(), t.ID)
	return err == nil && !state.MaySplitLoad
}

// lacksTrims reports whether a lake has rows that the table has lost, by a trim, to retention or with their partition.
func lacksTrims(view *meta.State, t *meta.Table, lake *laketable.Table) bool {
	for b := range lake.Offsets() {
		id := bucketID(t, b)
		if _, exists := view.Bucket(id); !exists {
			return true
		}
		if t.Kind != meta.LogTable {
			continue
		}
		extent, err := tablethost.ExtentOf(view, id)
		if err != nil || lake.Start(b) < min(extent.Start, lake.Offset(b)) {
			return true
		}
	}
	return false
}

func (o *owner) await(ctx context.Context, c *copyResult) error {
	select {
	case <-c.done:
		return c.err
	case <-o.job.Done():
		return errMoved
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// copyResult is the outcome of the first part of a round, which commits new rows and trims.
type copyResult struct {
	done chan struct{}
	err  error // set before done is closed
	// isAsked says that loads have caused the round.
	isAsked bool
}

// loadQueue paces the rounds that loads cause. The zero value is ready.
type loadQueue struct {
	mu      sync.Mutex
	running *copyResult // nil unless a round is committing new rows
	next    *copyResult // nil unless loads wait for a round to start
	timer   *time.Timer // that wakes the owner for next
	began   time.Time   // the last round for which loads have waited
}

func (q *loadQueue) waiting() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.next != nil
}

func (q *loadQueue) underWay() *copyResult {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.running
}

// join returns the result of the next round to start, and calls wake as soon as that is allowed.
func (q *loadQueue) join(wake func()) *copyResult {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.next == nil {
		q.next = &copyResult{done: make(chan struct{}), isAsked: true}
		q.timer = time.AfterFunc(time.Until(q.began.Add(loadInterval)), wake)
	}
	return q.next
}

// begin starts a round, and reports whether loads wait for it.
func (q *loadQueue) begin() (asked bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.next == nil {
		q.running = &copyResult{done: make(chan struct{})}
		return false
	}
	q.timer.Stop()
	q.began = time.Now()
	q.running = q.next
	q.next = nil
	return true
}

// finish answers the loads of the round under way, unless that is done.
func (q *loadQueue) finish(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.running != nil {
		q.running.err = ownersError(err)
		close(q.running.done)
		q.running = nil
	}
}
