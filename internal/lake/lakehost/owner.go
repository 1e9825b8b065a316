package lakehost

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/lake/lakestate"
	"github.com/tidemark-io/tidemark/internal/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/meta"
)

const (
	minBackoff, maxBackoff = 100 * time.Millisecond, time.Minute
	// maxPause is the longest time between two rounds, so that retention and deletions go on whatever the freshness.
	maxPause = 5 * time.Minute
)

var errMoved = tableservice.Errorf(tableservice.Unavailable, "the lake has another owner now")

// owner runs the rounds of one table, in one goroutine.
type owner struct {
	host *Host
	id   meta.TableID
	name string
	stop context.CancelFunc
	wake chan struct{}
	done chan struct{} // closed when the goroutine has ended

	// Used only by the goroutine.
	sweeper     laketable.Sweeper
	sweptPrefix string

	mu        sync.Mutex
	freshness time.Duration // 0 if the lake is switched off
	altered   bool          // the owner or the freshness is new
	waiters   []chan<- error
	complete  time.Time // the lake has all rows that were acknowledged before it
	failure   error     // of the last round
	commits   int64
}

// startOwner is called with h.mu held.
func (h *Host) startOwner(t *tablecatalog.Table) *owner {
	ctx, stop := context.WithCancel(h.life)
	o := &owner{
		host: h, id: t.ID, name: t.Name, stop: stop, wake: make(chan struct{}, 1), done: make(chan struct{}),
		freshness: freshnessOf(t), altered: true, complete: h.o.Now(),
	}
	if s, _ := lakestate.Get(h.o.Meta.View(), t.ID); s.CompleteMs > 0 {
		o.complete = time.UnixMilli(s.CompleteMs)
	}
	h.running.Go(func() {
		defer close(o.done)
		o.run(ctx)
	})
	return o
}

func freshnessOf(t *tablecatalog.Table) time.Duration {
	return time.Duration(t.Options.LakeFreshnessMs) * time.Millisecond
}

// follow makes a change of the table's freshness take effect at once.
func (o *owner) follow(t *tablecatalog.Table) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.freshness != freshnessOf(t) {
		o.freshness, o.altered = freshnessOf(t), true
		signal(o.wake)
	}
}

// plan takes the waiters of the next round. It returns the time until the round after it, and whether new rows are due.
func (o *owner) plan() (waiters []chan<- error, pause time.Duration, due bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	waiters, due = o.waiters, o.altered || len(o.waiters) > 0 || o.failure != nil
	o.waiters, o.altered = nil, false
	if o.freshness > 0 && o.freshness <= maxPause {
		return waiters, o.freshness, true
	}
	return waiters, maxPause, due || o.host.o.Now().Sub(o.complete) > o.freshness-maxPause
}

func (o *owner) run(ctx context.Context) {
	for failures := 0; ; {
		began := time.Now()
		waiters, pause, due := o.plan()
		commitErr, sweepErr := o.runRound(ctx, due)
		if ctx.Err() != nil {
			return
		}
		err := errors.Join(commitErr, sweepErr)
		o.report(err)
		if errors.Is(commitErr, lakestate.ErrConflict) || tableservice.KindOf(commitErr) == tableservice.Aborted {
			commitErr = errMoved
		}
		for _, w := range waiters {
			w <- commitErr
		}
		pause -= time.Since(began)
		if err == nil {
			failures = 0
		} else {
			pause = backoff.Policy{Min: minBackoff, Max: maxBackoff}.Delay(failures)
			failures++
		}
		select {
		case <-time.After(pause):
		case <-o.wake:
		case <-ctx.Done():
			return
		}
	}
}

// runRound returns the error of committing, and that of deleting unused files afterwards.
func (o *owner) runRound(ctx context.Context, copyRows bool) (commitErr, sweepErr error) {
	r := &round{owner: o, Host: o.host}
	if err := r.guarded(func() error { return r.run(ctx, copyRows) }); err != nil {
		return err, nil
	}
	return nil, r.guarded(func() error { return r.sweep(ctx) })
}

// report records the outcome of a round, and logs the beginning and the end of failures.
func (o *owner) report(err error) {
	o.mu.Lock()
	before := o.failure
	o.failure = err
	o.mu.Unlock()
	switch {
	case err != nil && before == nil:
		o.host.o.Log.Warn("a round of a table's lake failed; retrying", "table", o.name, "error", err)
	case err == nil && before != nil:
		o.host.o.Log.Info("the rounds of a table's lake succeed again", "table", o.name)
	}
}

// guarded confines a panic to its table. arrow-go panics on data that it does not expect.
func (h *Host) guarded(f func() error) (err error) {
	defer func() {
		if r := recover(); r != nil {
			h.o.Log.Error("panic in the work on a lake", "panic", r, "stack", string(debug.Stack()))
			err = fmt.Errorf("internal error: %v", r)
		}
	}()
	return f()
}

// Sync runs a round of a table that this node owns, and returns once the lake has all rows that were acknowledged before.
func (h *Host) Sync(ctx context.Context, id meta.TableID) error {
	o, err := h.ownerOf(ctx, id)
	if err != nil {
		return err
	}
	result := make(chan error, 1)
	o.mu.Lock()
	o.waiters = append(o.waiters, result)
	o.mu.Unlock()
	signal(o.wake)
	select {
	case err := <-result:
		return err
	case <-o.done:
		return errMoved
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
