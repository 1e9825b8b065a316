// Package lakepublish copies the schema and current snapshot of each Iceberg table to an external REST catalog. It only follows
// commits, so an outage of that catalog delays nothing else.
package lakepublish

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/lake/lakecatalog"
	"github.com/tidemark-io/tidemark/internal/lake/lakestate"
	"github.com/tidemark-io/tidemark/meta"
)

// namePrefix begins a metadata key for each name that the external catalog may have, so that a table that was dropped during an
// outage is still removed there.
const namePrefix = "lake/published/"

const (
	interval      = time.Second
	retryInterval = 10 * time.Second
	// recheckInterval is how soon a change by somebody else in the external catalog is undone if the table is idle.
	recheckInterval = 10 * time.Minute
)

// Options configure [New].
type Options struct {
	// URL is that of the external catalog, see [CheckURL].
	URL    string
	Meta   *meta.Log
	Tables lakecatalog.Source
	// Active reports whether this node publishes. Two that do so for a moment cause only refused commits.
	Active func() bool
	Now    func() time.Time
	Log    *slog.Logger
}

// Publisher is not safe for concurrent use.
type Publisher struct {
	o      Options
	client *client
	last   map[string]attempt // by the name of a table
}

// attempt is the latest try to publish or remove a table.
type attempt struct {
	location string // empty for a removal
	at       time.Time
	failed   bool
}

// New returns a publisher that has made no call yet.
func New(o Options) (*Publisher, error) {
	c, err := newClient(o.URL)
	return &Publisher{o: o, client: c, last: map[string]attempt{}}, err
}

// Run publishes until ctx ends. Errors are logged, and recorded in the status of their table.
func (p *Publisher) Run(ctx context.Context) {
	defer p.client.http.CloseIdleConnections()
	for backoff.Sleep(ctx, interval) == nil {
		if p.o.Active() {
			p.pass(ctx)
		} else {
			clear(p.last)
		}
	}
}

func (p *Publisher) pass(ctx context.Context) {
	current := map[string]bool{}
	for _, t := range p.o.Tables.List("") {
		current[t.Name] = true
		if p.isDue(t.Name, t.Location) {
			err := p.publish(ctx, t)
			p.record(ctx, t.Name, t.Location, err)
			p.setStatus(ctx, t, err)
		}
	}
	for key := range p.o.Meta.View().List(namePrefix) {
		name := strings.TrimPrefix(key, namePrefix)
		if current[name] || !p.isDue(name, "") {
			continue
		}
		err := p.remove(ctx, name)
		p.record(ctx, name, "", err)
		if err == nil {
			delete(p.last, name)
		}
	}
}

func (p *Publisher) isDue(name, location string) bool {
	last, tried := p.last[name]
	waited := p.o.Now().Sub(last.at)
	if last.failed {
		return waited >= retryInterval
	}
	return !tried || last.location != location || waited >= recheckInterval
}

func (p *Publisher) record(ctx context.Context, name, location string, err error) {
	if err != nil && ctx.Err() == nil && !p.last[name].failed {
		p.o.Log.Warn("the external Iceberg catalog is not up to date", "table", name, "catalog", p.client.base, "error", err)
	}
	p.last[name] = attempt{location: location, at: p.o.Now(), failed: err != nil}
}

func (p *Publisher) setStatus(ctx context.Context, t lakecatalog.Table, cause error) {
	now, err := p.o.Tables.Find(t.Name)
	if err != nil || now.ID != t.ID {
		return // dropped meanwhile
	}
	if cause != nil {
		cause = fmt.Errorf("%s: %w", p.client.base, cause)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err = lakestate.SetError(ctx, p.o.Meta, t.ID, lakestate.SourceCatalog, cause)
	if err != nil {
		p.last[t.Name] = attempt{at: p.o.Now(), failed: true}
	}
}

func (p *Publisher) external(name string) external {
	return external{client: p.client, cluster: p.o.Meta.ClusterID(), name: name}
}

func (p *Publisher) publish(ctx context.Context, t lakecatalog.Table) error {
	ctx, cancel := context.WithTimeout(ctx, 4*callTimeout)
	defer cancel()
	_, known := p.o.Meta.View().Get(namePrefix + t.Name)
	if !known {
		_, err := p.o.Meta.Do(ctx, meta.PutKv{Key: namePrefix + t.Name})
		if err != nil {
			return err
		}
	}
	file, err := p.o.Tables.Metadata(ctx, t)
	if err != nil {
		return err
	}
	return p.external(t.Name).publish(ctx, file)
}

func (p *Publisher) remove(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, 4*callTimeout)
	defer cancel()
	err := p.external(name).drop(ctx)
	if err != nil {
		return err
	}
	_, err = p.o.Meta.Do(ctx, meta.DeleteKv{Key: namePrefix + name})
	return err
}
