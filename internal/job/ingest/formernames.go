package ingest

import (
	"context"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/table/formernames"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Records keep their fields when a person renames or drops a column. The table remembers that, and converters follow it.
//
// Debezium's events also tell when their source has added a column, which may have a name that an earlier one had. So its events are
// first decoded as they are, and then again with the former names that turn out to be the old columns.

// knownNames is the former names of one version of a table.
type knownNames struct {
	table    meta.TableID
	schemaID int16
	names    formernames.Names
}

// formerNames is [tablecatalog.Table.FormerNames] with a cache. It is safe for concurrent use.
func (w *worker) formerNames(t *tablecatalog.Table) formernames.Names {
	known := w.names.Load()
	if known == nil || known.table != t.ID || known.schemaID != t.Newest().ID {
		known = &knownNames{table: t.ID, schemaID: t.Newest().ID, names: t.FormerNames(protocol.Reshape{})}
		w.names.Store(known)
	}
	return known.names
}

// presentNames returns the former names that the definition's table has now, or nil if there is no table.
func (w *worker) presentNames() formernames.Names {
	if t := w.definitions.tableOf(w.def); t != nil {
		return w.formerNames(t)
	}
	return nil
}

// excludeFormerPaths applies [convert.WithFormerPaths] to a definition. before has the exclusions that it had until now.
func (ds *definitions) excludeFormerPaths(d *definition, before []string) error {
	t := ds.tableOf(d)
	if t == nil || d.Topics != "" || len(d.Exclude) == 0 {
		return nil
	}
	d.Exclude = convert.WithFormerPaths(d.Exclude, before, t.FormerNames(protocol.Reshape{}))
	return d.check()
}

// hasSourceColumns reports whether the records for a table are events whose columns follow those of a database.
func (d *definition) hasSourceColumns(t *tablecatalog.Table) bool {
	return d.Format == protocol.FormatDebezium && !convert.IsDocumentKey(t.Options.PrimaryKey)
}

// fixedNames returns the former names that apply to every record. [run.planFormerNames] chooses among the others.
func (w *worker) fixedNames(t *tablecatalog.Table) formernames.Names {
	names := w.formerNames(t)
	if !w.def.hasSourceColumns(t) {
		return names
	}
	names = maps.Clone(names)
	maps.DeleteFunc(names, func(former string, change formernames.Change) bool { return change.IsDropped || change.Name != former })
	return names
}

// chosenNames are the former names that the columns of some events have.
type chosenNames struct {
	names formernames.Names
	// dropped has those of the columns that are not stored.
	dropped []convert.SourceColumn
}

// planFormerNames handles events with a column that the table has renamed or dropped. Either the source still has it, or another
// partition or a restarted connector sends older events. The plan is zero if there are none.
func (r *run) planFormerNames(table *tablecatalog.Table, changes *convert.Changes) plan {
	if !r.def.hasSourceColumns(table) || len(r.worker.formerNames(table)) == 0 {
		return plan{}
	}
	var first chosenNames
	var latest []convert.SourceColumn
	for i := range changes.Events {
		columns := changes.Events[i].Columns
		if len(columns) == 0 || slices.Equal(columns, latest) {
			continue
		}
		chosen := r.chooseNames(table, columns)
		if latest == nil {
			first = chosen
		} else if !chosen.names.Equal(first.names) {
			return isolating(int32(i))
		}
		latest = columns
	}
	if len(first.names) == 0 {
		return plan{}
	}
	return plan{formerNames: &first}
}

// chooseNames takes the columns of an event. A former name is a new column instead if the event also has the renamed one, or if
// the event before it had neither. For a dropped one, [run.planRename] then asks a person. A refill or a replay reads old events,
// among them the one that first had the column, so the event before tells it nothing.
func (r *run) chooseNames(table *tablecatalog.Table, columns []convert.SourceColumn) chosenNames {
	has := func(columns []convert.SourceColumn, name string) bool {
		return slices.ContainsFunc(columns, func(c convert.SourceColumn) bool { return c.Name == name })
	}
	var before []convert.SourceColumn
	if r.worker.tracker != nil { // a dry run has none
		before = r.worker.tracker.sourceColumns()
	}
	former := r.worker.formerNames(table)
	chosen := chosenNames{names: formernames.Names{}}
	for _, c := range columns {
		change, changes := former[c.Name]
		if !changes || table.Newest().Schema.HasField(c.Name) || r.converter.Excludes(c.Name) {
			continue
		}
		isOld := len(before) == 0 || has(before, c.Name)
		switch {
		case change.IsDropped && (isOld || !r.mayAwaitRebuild()):
			chosen.names[c.Name] = change
			chosen.dropped = append(chosen.dropped, c)
		case change.IsDropped, has(columns, change.Name), slices.Contains(table.Options.PrimaryKey, change.Name):
		case isOld || has(before, change.Name) || !r.mayAwaitRebuild():
			chosen.names[c.Name] = change
		}
	}
	return chosen
}

// convert plans to store records, after creating or changing the table for them.
func (r *run) convert(ctx context.Context, g group) (plan, error) {
	p, err := r.convertWith(ctx, g, nil)
	chosen := p.formerNames
	if chosen == nil {
		return p, err
	}
	p, err = r.convertWith(ctx, group{records: g.records}, chosen.names)
	if p.formerNames != nil {
		return plan{}, tableservice.Errorf(tableservice.Aborted, "table %q was altered at the same time", r.def.Table)
	}
	if p.batch != nil {
		chosen.restoreDropped(p.batch.Events)
	}
	return p, err
}

// restoreDropped gives events back the columns that were left out, since the source has not lost them.
func (c *chosenNames) restoreDropped(events []convert.Event) {
	var kept, all []convert.SourceColumn
	for i := range events {
		e := &events[i]
		if len(e.Columns) == 0 || len(c.dropped) == 0 {
			continue
		}
		if !slices.Equal(e.Columns, kept) {
			kept = e.Columns
			all = slices.DeleteFunc(slices.Clone(kept), func(column convert.SourceColumn) bool { return c.names[column.Name].IsDropped })
			all = append(all, c.dropped...)
		}
		e.Columns = all
	}
}
