package view

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A view that has outlived rows of its log cannot be computed again. If it needs another plan, the view that is built beside it
// inherits instead: it converts the stored rows, and takes over the checkpoint. Neither reads the source until they are swapped.
// If the log is rebuilt, the view reads the old table to its end, and goes on in the new one after the copied rows.

// inherits reports whether the view begins with the rows of the one that it replaces. The mark is part of the program, so that release
// 0.6.0 refuses to run it. That would ignore any other, and fill the view from the rows that are left.
func (d *definition) inherits() bool {
	var program struct {
		Inherits bool `json:"inherits"`
	}
	return json.Unmarshal(d.Planned.Program, &program) == nil && program.Inherits
}

// inheritFrom makes the plan of a definition one that inherits from an earlier one.
func (d *definition) inheritFrom(old *definition) {
	d.inheritedColumns = old.Planned.Columns
	d.Repairs = old.Repairs
	d.Skips = old.Skips
	d.DroppedPartitions = old.DroppedPartitions
}

// canInherit reports whether the rows of an earlier view with the same query have the meaning that a new plan gives them.
func (d *definition) canInherit(old *definition) bool {
	return !d.Planned.IsUnlikeFormer && d.Planned.Kind == old.Planned.Kind && maps.Equal(d.Planned.PlainViews, old.Planned.PlainViews)
}

// isHeir reports whether a view inherits, and has not replaced the other yet.
func isHeir(t *tablecatalog.Table, d *definition) bool {
	return t.Lifecycle.Phase == tablecatalog.Staged && d.inherits()
}

// inherit runs a round of an heir, unless it has all rows.
func (w *worker) inherit(ctx context.Context, s situation, p *pace) error {
	former, d, err := w.definitions.lookUp(s.view.table.Lifecycle.Owner)
	if err != nil {
		return err
	}
	c, err := loadCheckpoint(w.o.Meta.View(), former.ID)
	if err != nil {
		return err
	}
	rows, err := w.observer.observe(ctx, former)
	if err != nil {
		return err
	}
	next := s.inheritance(former, rows.endingAt(c.View))
	if w.def.AppliesStatement != 0 {
		source := d.Planned.Sources[0]
		_, copied, start := w.copyOf(d, source, c.Sources[source])
		if copied == nil || c.Sources[source].Table != w.def.AppliesStatement {
			return lossError(w.name(s), fmt.Sprintf("the rows that a statement has changed in its source %q are gone", source))
		}
		next.difference = &differenceRead{old: w.def.AppliesStatement, end: copied.DifferenceParts}
		c.Sources = moment{source: start}
	}
	if !next.isPartial {
		next.next.Sources = w.observer.withColumnsOf(w.def, d, c.Sources)
		next.next.DifferenceParts = c.DifferenceParts
		next.next.Failing = c.Failing
		next.next.Unadjusted = c.Unadjusted
		next.next.Upstream = c.Upstream
		next.next.Repairs = c.Repairs
		next.next.Skips = c.Skips
	}
	return w.round(ctx, s, next, p)
}

// inheritance returns the step that copies the rows of a former view up to a position, or the next slice of them if it is a log.
func (s situation) inheritance(former *tablecatalog.Table, to position) step {
	p := step{next: s.last, isDue: true, hasChanges: true}
	var from *position
	if !former.Keyed() {
		only := bucket{partition: meta.NoPartition}
		all := to.Buckets[only]
		first := max(all.Start, s.last.Inherited)
		p.next.Inherited = min(first+s.sliceRows, all.End)
		p.isPartial = p.next.Inherited < all.End
		from = &position{Buckets: map[bucket]span{only: {End: first}}}
		to.Buckets = map[bucket]span{only: {End: p.next.Inherited}}
	}
	p.former = new(inputOf(former, from, to, nil))
	p.next.Outlives = true
	p.next.IsFilled = !p.isPartial
	return p
}

// withColumnsOf returns the positions of an old definition, with the hashes of the columns that another one reads.
func (ob *observer) withColumnsOf(d, old *definition, sources moment) moment {
	sources = maps.Clone(sources)
	for name, p := range sources {
		t, err := ob.o.Catalog.ByID(p.Table)
		if err != nil { // the next round reports that
			continue
		}
		if version := versionWith(t, old.Planned.Columns[name], p.Columns); version >= 0 {
			p.Columns = hashVersion(t, version, d.Planned.Columns[name])
			sources[name] = p
		}
	}
	return sources
}

// followRebuilds replaces each log that was rebuilt with the table in which a view that outlives its rows must go on.
func (w *worker) followRebuilds(ctx context.Context, s *situation) error {
	for name, source := range s.sources {
		stored := s.last.Sources[name].Table
		for s.last.Outlives && w.def.accumulates(source.table) && s.last.Sources[name].Table != source.Table {
			was := s.last.Sources[name]
			old, copied, start := w.copyOf(w.def, name, was)
			if copied == nil {
				break // the step finds that the view cannot go on
			}
			rest, err := w.observer.observe(ctx, old)
			if err != nil {
				return err
			}
			isRead := !rest.exceeds(was) && !w.def.hasDropped(was, rest.position)
			if isRead && copied.DifferenceParts == 0 {
				s.last.Sources = maps.Clone(s.last.Sources)
				s.last.Sources[name] = start
				continue
			}
			rest.Columns = hashColumns(old, w.def.Planned.Columns[name])
			s.sources[name] = rest
			if isRead && was.Table == stored { // otherwise a round first stores the position, from which an heir would go on
				s.statement = &statement{old: old.ID, start: start, parts: copied.DifferenceParts}
			}
			break
		}
	}
	return nil
}

// copyOf returns the replaced table of a position in a source, its copy, and the position in that after the copied rows. The copy is nil
// if a view cannot go on in it.
func (w *worker) copyOf(d *definition, source string, was position) (old *tablecatalog.Table, _ *rebuild.Copy, start position) {
	columns := d.Planned.Columns[source]
	copied := w.o.Rebuilds.CopyOf(was.Table)
	old, err := w.o.Catalog.ByID(was.Table)
	if err != nil || copied == nil || !keepsColumns(copied.Shape, columns) || !keepsValues(old, columns, was.Columns) {
		return nil, nil, start
	}
	next, err := w.o.Catalog.ByID(copied.Table)
	if err != nil {
		return nil, nil, start
	}
	start = position{Table: next.ID, Buckets: map[bucket]span{}}
	start.Columns.Values = hashVersion(next, int(copied.Schema), columns).Values // without Types, a round is due
	for id, end := range copied.Ends {
		start.Buckets[bucket{partition: id.Partition, number: id.Bucket}] = span{End: end}
	}
	return old, copied, start
}

// keepsColumns reports whether some columns have the same values after a rebuild, perhaps in other types.
func keepsColumns(shape protocol.Reshape, columns []string) bool {
	changed := slices.Concat(shape.Drop, slices.Collect(maps.Keys(shape.Rename)), slices.Collect(maps.Values(shape.Rename)))
	return !slices.ContainsFunc(columns, func(name string) bool { return slices.Contains(changed, name) })
}

// lossError says that a view must be built anew without its history.
func lossError(name, reason string) error {
	return invalid("it must be rebuilt, because %s. It would then lack the rows that its source no longer has. "+
		"To accept that, copy the view if you need it, and run: tidemark view rebuild %s --allow-loss", reason, name)
}

// alterCommand returns the command that gives a view another query.
func alterCommand(name string, c checkpoint) string {
	if c.Outlives {
		return fmt.Sprintf("'tidemark view alter %s QUERY --allow-loss', which discards what it made of rows that have expired", name)
	}
	return fmt.Sprintf("'tidemark view alter %s QUERY'", name)
}
