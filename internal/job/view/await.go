package view

import (
	"context"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// awaitPoll is how often a wait asks the view's owner whether it has stopped.
var awaitPoll = backoff.Policy{Min: 100 * time.Millisecond, Max: 100 * time.Millisecond}

// waits waits until views have caught up, on whichever node they run.
type waits struct {
	o           *Options
	definitions *definitions
	observer    *observer
	host        *Host
}

// waiter is one call of await.
type waiter struct {
	waits *waits
	name  string
	depth int
	// targets are the sources of the view with the id table, as they were after the call began.
	targets map[string]observed
	table   meta.TableID
	// A failure counts only if its attempt began after the call, since the caller may have just removed the cause. attempts is
	// how many the owner had begun by then.
	owner    int32
	attempts int64
	isAsked  bool
	// unansweredSince is zero unless the last request to the owner failed.
	unansweredSince time.Time
}

// await uses the caller's session only to hide reasons.
func (ws *waits) await(ctx context.Context, name string, depth int) error {
	if depth > maxDepth {
		return invalid("view %q reads itself through other views", name)
	}
	if err := ws.o.CatchUp(ctx); err != nil {
		return err
	}
	w := &waiter{waits: ws, name: name, depth: depth}
	return jobs.Await(ctx, ws.o.Meta, awaitPoll, func() (bool, error) { return w.check(ctx) })
}

func (w *waiter) check(ctx context.Context) (isDone bool, _ error) {
	t, d, err := w.waits.definitions.lookUp(w.name)
	if err != nil {
		return false, err
	}
	if t.Lifecycle.Phase.IsRebuilding() {
		_, d = w.waits.definitions.successor(t)
	}
	if d == nil {
		return false, nil
	}
	if w.waits.definitions.replacedSource(d) != "" { // its worker is about to build it anew
		return false, w.checkRunning(ctx, d)
	}
	if d.table != w.table || w.isOutdated(d) {
		if err := w.setTargets(ctx, d); err != nil {
			return false, err
		}
	}
	c, err := loadCheckpoint(w.waits.o.Meta.View(), d.table)
	switch {
	case err != nil:
		return false, err
	case w.waits.observer.hasReached(d, c, w.targets):
		return d.table == t.ID, nil
	case d.Paused:
		return false, w.checkRunning(ctx, d)
	}
	r, err := loadRequest(w.waits.o.Meta.View(), d.table)
	if err == nil && r.isOpen(c) { // the sources must serve it, however long their intervals are
		err = w.awaitSources(ctx, d)
	}
	if err != nil {
		return false, err
	}
	return false, w.checkRunning(ctx, d)
}

// isOutdated reports whether a source has been replaced or altered since the targets were set.
func (w *waiter) isOutdated(d *definition) bool {
	for name, target := range w.targets {
		t, err := w.waits.o.Catalog.Table(name)
		if err != nil || t.ID != target.Table || hashColumns(t, d.Planned.Columns[name]) != target.Columns {
			return true
		}
	}
	return false
}

func (w *waiter) awaitSources(ctx context.Context, d *definition) error {
	for _, source := range d.Planned.Sources {
		if t, err := w.waits.o.Catalog.Table(source); err == nil && w.waits.o.Catalog.IsView(t.ID) {
			if err := w.waits.await(ctx, source, w.depth+1); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w *waiter) setTargets(ctx context.Context, d *definition) (err error) {
	if err := w.awaitSources(ctx, d); err != nil {
		return err
	}
	w.table = d.table
	w.isAsked = false
	w.targets, _, err = w.waits.observer.observeSources(auth.WithoutSession(ctx), d)
	return err
}

// checkRunning wakes the view's worker, and fails if the view is paused or an attempt has failed since.
func (w *waiter) checkRunning(ctx context.Context, d *definition) error {
	if d.Paused {
		return stoppedError("%s is paused", w.waits.definitions.mention(ctx, w.name))
	}
	owner := w.waits.host.owner(w.waits.o.Meta.View(), d.table)
	failures, err := w.waits.host.ask(ctx, owner, FailuresRequest{Wake: d.table})
	if err != nil {
		if w.unansweredSince.IsZero() {
			w.unansweredSince = time.Now()
		}
		if time.Since(w.unansweredSince) < tableservice.CallTimeout { // another node may take over
			return nil
		}
		return tableservice.Errorf(tableservice.Unavailable, "the state of %s is unknown: %v", w.waits.definitions.mention(ctx, w.name), err)
	}
	w.unansweredSince = time.Time{}
	if !w.isAsked || owner != w.owner || failures.Attempts < w.attempts { // the last after a restart
		w.owner = owner
		w.attempts = failures.Attempts
		w.isAsked = true
	}
	failure := failures.ByTable[d.table]
	if failure.Attempt <= w.attempts || failure.Definition < d.Version {
		return nil
	}
	if !failure.IsDenial && !w.waits.definitions.mayReadSources(ctx, d) {
		failure.Reason = hiddenReason
	}
	return stoppedError("%s is stopped: %s", w.waits.definitions.mention(ctx, w.name), failure.Reason)
}

// awaitReaders lets the next statement find their new rows. Their workers go on without it, so a failure is only a warning.
func (ws *waits) awaitReaders(ctx context.Context, readers []dependent) {
	ctx, cancel := ws.o.Tables.Nodes.UntilStopped(ctx)
	defer cancel()
	for _, reader := range readers {
		if err := ws.await(ctx, reader.name, 0); err != nil {
			message := fmt.Sprintf("%s may keep its earlier rows for now: %s", ws.definitions.mention(ctx, reader.name), tableservice.Message(err))
			warning.AddAll(ctx, []string{message})
		}
	}
}

// stoppedError says that a view cannot catch up without a person.
func stoppedError(format string, args ...any) error {
	err := tableservice.Errorf(tableservice.Precondition, format, args...)
	return flightrpc.WithReasons(err, flightrpc.Reason{Code: flightrpc.ReasonViewStopped})
}
