package view

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// definitions finds views in the metadata, with what they read and what reads them. It changes nothing.
type definitions struct{ o *Options }

// find authorizes operations on a view before it looks the name up.
func (ds *definitions) find(ctx context.Context, name string, operations ...auth.Operation) (*tablecatalog.Table, *definition, error) {
	name = protocol.FullName(name)
	if err := ds.o.Authorize(ctx, name, operations...); err != nil {
		return nil, nil, err
	}
	if err := ds.o.CatchUp(ctx); err != nil {
		return nil, nil, err
	}
	return ds.lookUp(name)
}

func (ds *definitions) lookUp(name string) (*tablecatalog.Table, *definition, error) {
	t, err := ds.o.Catalog.Table(name)
	switch {
	case err != nil && ds.o.Catalog.PlainViews()[name] != nil:
		return nil, nil, invalid("%q is a plain view, not a materialized one; use CREATE OR REPLACE VIEW or DROP VIEW in SQL", name)
	case errors.Is(err, tablecatalog.ErrNotFound):
		return nil, nil, fmt.Errorf("view %q %w", name, tablecatalog.ErrNotFound)
	case err != nil:
		return nil, nil, err
	case t.Lifecycle.Owner != "":
		return nil, nil, invalid("table %q belongs to a rebuild of %q", name, t.Lifecycle.Owner)
	}
	d, err := loadDefinition(ds.o.Meta.View(), t.ID)
	if errors.Is(err, tablecatalog.ErrNotFound) {
		if now, _ := ds.o.Meta.View().Table(name); now == nil || now.ID != t.ID { // it has just been replaced
			return ds.lookUp(name)
		}
		return nil, nil, invalid("table %q is no view", name)
	}
	return t, d, err
}

// successor returns the view that is being built beside one, or nil.
func (ds *definitions) successor(t *tablecatalog.Table) (*tablecatalog.Table, *definition) {
	staged := ds.o.Rebuilds.Staged(t.ID)
	if staged == nil {
		return nil, nil
	}
	d, err := loadDefinition(ds.o.Meta.View(), staged.ID)
	if err != nil { // the rebuild has not defined it yet
		return nil, nil
	}
	return staged, d
}

func (ds *definitions) mayReadSources(ctx context.Context, d *definition) bool {
	return !slices.ContainsFunc(d.Planned.Sources, func(name string) bool { return !ds.o.Tables.Access.May(ctx, auth.Read, name) })
}

// mention names a view only to those who may describe it.
func (ds *definitions) mention(ctx context.Context, name string) string {
	if !ds.o.Tables.Access.May(ctx, auth.Describe, name) {
		return "a view that you may not describe"
	}
	return fmt.Sprintf("view %q", name)
}

// checkChain refuses a definition that reads the view with a name, directly or not.
func (ds *definitions) checkChain(name string, d *definition, depth int) error {
	if depth > maxDepth {
		return invalid("a chain of views has at most %d", maxDepth)
	}
	for _, source := range d.Planned.Sources {
		if source == name {
			return invalid("view %q cannot read itself, also not through other views", name)
		}
		if _, upstream, err := ds.lookUp(source); err == nil {
			if err := ds.checkChain(name, upstream, depth+1); err != nil {
				return err
			}
		}
	}
	return nil
}

// dependent is a view that reads a table.
type dependent struct {
	// name is the one that users know, also of a view that is being built beside another.
	name       string
	def        *definition
	checkpoint checkpoint
}

func (ds *definitions) dependents(t *tablecatalog.Table) ([]dependent, error) {
	return ds.viewsWith(func(d *definition) bool { return slices.Contains(d.Planned.Sources, t.Name) })
}

func (ds *definitions) viewsWith(matches func(*definition) bool) (found []dependent, err error) {
	state := ds.o.Meta.View()
	for _, id := range slices.Sorted(maps.Keys(definedIDs(state))) {
		if hasEnded(state, id) {
			continue
		}
		d, err := loadDefinition(state, id)
		if err != nil {
			return nil, err
		}
		if !matches(d) {
			continue
		}
		c, err := loadCheckpoint(state, id)
		if err != nil {
			return nil, err
		}
		stored, _ := state.TableByID(id)
		found = append(found, dependent{name: ds.o.Catalog.RightsNamesAsOf(state, stored)[0], def: d, checkpoint: c})
	}
	return found, nil
}

// lostSources returns a view's former sources and some others, with the sources of the views among them, but none that it still
// reads. A purge of any of them then reaches the view, even after the views in between have been dropped or replaced.
func (ds *definitions) lostSources(d *definition, others []string) (reached []string) {
	for pending := slices.Concat(d.FormerSources, others); len(pending) > 0; pending = pending[1:] {
		name := pending[0]
		if slices.Contains(reached, name) || slices.Contains(d.Planned.Sources, name) {
			continue
		}
		reached = append(reached, name)
		if _, source, err := ds.lookUp(name); err == nil {
			pending = append(pending, source.allSources()...)
		}
	}
	return reached
}

// throughPlainViews returns some names, and all that the plain views among them read, directly or through other plain views.
func (ds *definitions) throughPlainViews(names []string) []string {
	views := ds.o.Catalog.PlainViews()
	reached := slices.Clone(names)
	isExpanded := map[string]bool{}
	for i := 0; i < len(reached); i++ {
		if v := views[reached[i]]; v != nil && !isExpanded[v.Name] {
			isExpanded[v.Name] = true
			reached = append(reached, v.Sources...)
		}
	}
	return reached
}

// namesReadBy returns the tables and plain views that a materialized view reads, or will read once it is built anew.
func (ds *definitions) namesReadBy(d *definition) []string {
	return ds.throughPlainViews(slices.AppendSeq(slices.Clone(d.Planned.Sources), maps.Keys(d.Planned.PlainViews)))
}

func (ds *definitions) materializedReaders(name string) ([]dependent, error) {
	return ds.viewsWith(func(d *definition) bool { return slices.Contains(ds.namesReadBy(d), name) })
}

// replacedSource returns a name that no longer stands for the query, or for a table, as it did when a view was planned, or "".
func (ds *definitions) replacedSource(d *definition) string {
	views := ds.o.Catalog.PlainViews()
	for _, name := range slices.Sorted(maps.Keys(d.Planned.PlainViews)) {
		if v := views[name]; v == nil || v.Hash != d.Planned.PlainViews[name] {
			return name
		}
	}
	for _, name := range d.Planned.Sources {
		if views[name] != nil {
			return name
		}
	}
	return ""
}
