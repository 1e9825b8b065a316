// Package lakepublish copies the schema and current snapshot of each Iceberg table to an external REST catalog. It only follows
// commits, so an outage of that catalog delays nothing else.
package lakepublish

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// namePrefix begins a metadata key for each name that the external catalog may have, so that a table that was dropped during an
// outage is still removed there.
const namePrefix = "lake/published/"

const (
	interval   = time.Second
	maxBackoff = 8 * time.Second
	// recheckInterval is how soon a change by somebody else in the external catalog is undone if the table is idle.
	recheckInterval = 10 * time.Minute
)

// Options configure [Start].
type Options struct {
	// URL is the address of the external catalog, see [CheckURL].
	URL    string
	Meta   *meta.Log
	Tables lakestate.Source
	// Active reports whether this node publishes. Two that do so for a moment cause only refused commits.
	Active func() bool
	Now    func() time.Time
	Log    *slog.Logger
}

// Publisher publishes in the background, from [Start] to [Publisher.Close].
type Publisher struct {
	workers *supervisor.Supervisor[struct{}, *worker]
}

// worker publishes one table after the other. Each table is a part of its job.
type worker struct {
	o         Options
	job       *supervisor.Job
	client    *client
	published map[string]string // by the name of a table, the location of its last version that reached the external catalog
	pending   map[string]bool   // the names that may differ there
	seen      *meta.State       // of the last pass; nil if this node was not publishing
	listedAt  time.Time
}

// Start starts publishing. Errors of the external catalog are logged, and recorded in the status of their table.
func Start(o Options) (*Publisher, error) {
	p := &Publisher{workers: supervisor.New[struct{}, *worker](supervised(o))}
	err := p.workers.Reconcile(map[struct{}]uint64{{}: 0}, func(_ struct{}, job *supervisor.Job) (*worker, error) {
		return newWorker(o, job)
	})
	return p, err
}

// Close stops publishing and waits for that, or returns the cause of ctx if that ends first.
func (p *Publisher) Close(ctx context.Context) error { return p.workers.Close(ctx) }

func supervised(o Options) supervisor.Options {
	return supervisor.Options{Clock: supervisor.Clock{Now: o.Now}, Log: o.Log, Backoff: backoff.Policy{Min: interval, Max: maxBackoff}}
}

func newWorker(o Options, job *supervisor.Job) (*worker, error) {
	c, err := newClient(o.URL)
	if err != nil {
		return nil, err
	}
	job.Label("catalog", c.base)
	return &worker{o: o, job: job, client: c, published: map[string]string{}, pending: map[string]bool{}}, nil
}

// Run implements [supervisor.Worker].
func (w *worker) Run(ctx context.Context) error {
	defer w.client.http.CloseIdleConnections()
	for w.job.Wait(ctx, interval, nil) {
		if w.o.Active() {
			w.pass(ctx)
		} else {
			w.seen = nil
		}
	}
	return nil
}

// pass publishes or removes the tables that have changed since the last pass, or have failed in it.
func (w *worker) pass(ctx context.Context) {
	w.noteChanges()
	for _, name := range slices.Sorted(maps.Keys(w.pending)) {
		if ctx.Err() == nil && w.job.Backoff(name) == 0 && w.follow(ctx, name) {
			delete(w.pending, name)
		}
	}
}

// noteChanges adds to the pending names. At first and after recheckInterval, those are all.
func (w *worker) noteChanges() {
	earlier, view := w.seen, w.o.Meta.View()
	w.seen = view
	if earlier == nil || w.o.Now().Sub(w.listedAt) >= recheckInterval {
		w.listedAt = w.o.Now()
		clear(w.published)
		for _, t := range w.o.Tables.List("") {
			w.pending[t.Name] = true
		}
		for key := range view.List(namePrefix) {
			w.pending[strings.TrimPrefix(key, namePrefix)] = true
		}
		return
	}
	changed := tablecatalog.Changed(earlier, view)
	maps.Copy(changed, lakestate.Changed(earlier, view))
	for id := range changed {
		for _, state := range []*meta.State{earlier, view} {
			if t, exists := state.TableByID(id); exists {
				w.pending[t.Name] = true
			}
		}
	}
	for key := range view.ChangedKeys(earlier, namePrefix) { // the node that published before may have been late
		w.pending[strings.TrimPrefix(key, namePrefix)] = true
	}
}

// follow makes the external catalog match a name, and reports whether that is done. It records the result for the table's owner.
func (w *worker) follow(ctx context.Context, name string) bool {
	t, err := w.o.Tables.Find(name)
	if err != nil {
		delete(w.published, name)
		return w.job.Try(ctx, name, func(ctx context.Context) error { return w.remove(ctx, name) }) == nil
	}
	if w.published[name] == t.Location {
		return true
	}
	delete(w.published, name)
	failure := w.job.Try(ctx, name, func(ctx context.Context) error { return w.publish(ctx, t) })
	if err := w.setStatus(ctx, t, failure); err != nil || failure != nil {
		return false
	}
	w.published[name] = t.Location
	return true
}

func (w *worker) setStatus(ctx context.Context, t lakestate.Table, cause error) error {
	now, err := w.o.Tables.Find(t.Name)
	if err != nil || now.ID != t.ID {
		return nil // dropped meanwhile
	}
	if cause != nil {
		cause = fmt.Errorf("%s: %w", w.client.base, cause)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return lakestate.SetError(ctx, w.o.Meta, t.ID, lakestate.SourceCatalog, cause)
}

func (w *worker) external(name string) external {
	return external{client: w.client, cluster: w.o.Meta.ClusterID(), name: name}
}

func (w *worker) publish(ctx context.Context, t lakestate.Table) error {
	ctx, cancel := context.WithTimeout(ctx, 4*callTimeout)
	defer cancel()
	_, known := w.o.Meta.View().Get(namePrefix + t.Name)
	if !known {
		_, err := w.o.Meta.Do(ctx, meta.PutKv{Key: namePrefix + t.Name})
		if err != nil {
			return err
		}
	}
	file, err := w.o.Tables.Metadata(ctx, t)
	if err != nil {
		return err
	}
	return w.external(t.Name).publish(ctx, file)
}

func (w *worker) remove(ctx context.Context, name string) error {
	if _, known := w.o.Meta.View().Get(namePrefix + name); !known {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 4*callTimeout)
	defer cancel()
	err := w.external(name).drop(ctx)
	if err != nil {
		return err
	}
	_, err = w.o.Meta.Do(ctx, meta.DeleteKv{Key: namePrefix + name})
	return err
}
