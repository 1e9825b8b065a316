package view

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// awaitPoll is how often a wait asks the view's owner whether it has stopped.
var awaitPoll = backoff.Policy{Min: 100 * time.Millisecond, Max: 100 * time.Millisecond}

// Await returns once a view has everything that was written to its sources before the call, and a view that is being built beside it
// has replaced it. It fails if the view is paused or stopped before that.
func (s *Service) Await(ctx context.Context, body protocol.Named) (*protocol.View, error) {
	ctx, cancel := s.o.Tables.Nodes.UntilStopped(ctx)
	defer cancel()
	t, _, err := s.find(ctx, body.Name, auth.Describe)
	if err != nil {
		return nil, err
	}
	if err := s.await(ctx, t.Name, 0); err != nil {
		return nil, err
	}
	return s.Describe(ctx, body)
}

// waiter is one call of await.
type waiter struct {
	service *Service
	name    string
	depth   int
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
func (s *Service) await(ctx context.Context, name string, depth int) error {
	if depth > maxDepth {
		return invalid("view %q reads itself through other views", name)
	}
	if err := s.o.CatchUp(ctx); err != nil {
		return err
	}
	w := &waiter{service: s, name: name, depth: depth}
	return s.o.Await(ctx, awaitPoll, func() (bool, error) { return w.check(ctx) })
}

func (w *waiter) check(ctx context.Context) (isDone bool, _ error) {
	s := w.service
	t, d, err := s.lookUp(w.name)
	if err != nil {
		return false, err
	}
	if t.Lifecycle.Phase.IsRebuilding() {
		_, d = s.successor(t)
	}
	if d == nil {
		return false, nil
	}
	if s.replacedSource(d) != "" { // its worker is about to build it anew
		return false, w.checkRunning(ctx, d)
	}
	if d.table != w.table || w.isOutdated(d) {
		if err := w.setTargets(ctx, d); err != nil {
			return false, err
		}
	}
	c, err := loadCheckpoint(s.o.Meta.View(), d.table)
	switch {
	case err != nil:
		return false, err
	case s.hasReached(d, c, w.targets):
		return d.table == t.ID, nil
	case d.Paused:
		return false, w.checkRunning(ctx, d)
	}
	r, err := loadRequest(s.o.Meta.View(), d.table)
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
		t, err := w.service.o.Catalog.Table(name)
		if err != nil || t.ID != target.Table || hashColumns(t, d.Planned.Columns[name]) != target.Columns {
			return true
		}
	}
	return false
}

func (w *waiter) awaitSources(ctx context.Context, d *definition) error {
	s := w.service
	for _, source := range d.Planned.Sources {
		if t, err := s.o.Catalog.Table(source); err == nil && s.o.Catalog.IsView(t.ID) {
			if err := s.await(ctx, source, w.depth+1); err != nil {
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
	w.targets, _, err = w.service.observeSources(auth.WithoutSession(ctx), d)
	return err
}

// checkRunning wakes the view's worker, and fails if the view is paused or an attempt has failed since.
func (w *waiter) checkRunning(ctx context.Context, d *definition) error {
	s := w.service
	if d.Paused {
		return tableservice.Errorf(tableservice.Precondition, "%s is paused", s.mention(ctx, w.name))
	}
	owner := s.owner(s.o.Meta.View(), d.table)
	failures, err := s.ask(ctx, owner, FailuresRequest{Wake: d.table})
	if err != nil {
		if w.unansweredSince.IsZero() {
			w.unansweredSince = time.Now()
		}
		if time.Since(w.unansweredSince) < tableservice.CallTimeout { // another node may take over
			return nil
		}
		return tableservice.Errorf(tableservice.Unavailable, "the state of %s is unknown: %v", s.mention(ctx, w.name), err)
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
	if !failure.IsDenial && !s.mayReadSources(ctx, d) {
		failure.Reason = hiddenReason
	}
	return tableservice.Errorf(tableservice.Precondition, "%s is stopped: %s", s.mention(ctx, w.name), failure.Reason)
}

// hasReached reports whether a checkpoint reflects all that had happened to the sources when they were observed.
func (s *Service) hasReached(d *definition, c checkpoint, targets map[string]observed) bool {
	if !c.IsFilled || c.Repairs != d.Repairs {
		return false
	}
	state := s.o.Meta.View()
	for name, target := range targets {
		reached := c.Sources[name]
		if reached.Table != target.Table || reached.Columns != target.Columns {
			return false
		}
		for input, want := range target.inputs {
			have, isKnown := c.Upstream[input] // release 0.6.0 records none
			if isKnown && (have.Table < want.Table || (have.Table == want.Table && s.remaining(want).exceeds(have))) {
				return false
			}
		}
		for b := range reached.Buckets {
			_, wasThere := target.Buckets[b]
			if _, exists := state.Bucket(reached.id(b)); !exists && !wasThere {
				return false
			}
		}
		for b, want := range target.Buckets {
			if _, exists := state.Bucket(target.id(b)); exists && !covers(target.table, reached.Buckets[b], want) {
				return false
			}
		}
	}
	return true
}

func covers(t *tablecatalog.Table, have, want span) bool {
	return have.End >= want.End && (t.Keyed() || have.Start >= want.Start)
}
