package ingest

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/debezium"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Debezium's events cannot tell a renamed column from one that was dropped and another that was added. Either guess can leave wrong
// rows, so the ingestion waits until a person has renamed, dropped or added a column of the table.

// possibleRename is an event that lacks columns of the one before it, and has others that the table lacks.
type possibleRename struct {
	index        int32
	lost, gained []string
}

// findRename returns the first one that the run can wait for, or nil. table is nil if it does not exist yet. At index 0, only the
// columns that the table has count as lost; further on, the events before may yet add them.
func (r *run) findRename(table *tablecatalog.Table, primaryKey []string, changes *convert.Changes) *possibleRename {
	if !r.mayAwaitRebuild() || convert.IsDocumentKey(primaryKey) {
		return nil
	}
	isStored := func(name string) bool { return table != nil && table.Newest().Schema.HasField(name) }
	before := r.worker.tracker.sourceColumns()
	for i := range changes.Events {
		columns := changes.Events[i].Columns
		if len(columns) == 0 || slices.Equal(columns, before) {
			continue
		}
		m := debezium.CompareColumns(before, columns)
		before = columns
		lost := slices.DeleteFunc(m.Dropped, func(name string) bool { return i == 0 && !isStored(name) })
		gained := slices.DeleteFunc(m.Added, func(name string) bool { return isStored(name) || r.converter.Excludes(name) })
		if len(lost) > 0 && len(gained) > 0 {
			return &possibleRename{index: int32(i), lost: lost, gained: gained}
		}
	}
	return nil
}

// planRename returns a zero plan if no record may have a renamed column.
func (r *run) planRename(table *tablecatalog.Table, records []convert.Record, changes *convert.Changes) (plan, error) {
	rename := r.findRename(table, table.Options.PrimaryKey, changes)
	switch {
	case rename == nil:
		return plan{}, nil
	case rename.index > 0:
		return isolating(rename.index), nil
	}
	pairs := []string{"OLD=NEW"}
	if len(rename.lost) == len(rename.gained) {
		pairs = nil
		for i, name := range rename.lost {
			pairs = append(pairs, name+"="+rename.gained[i])
		}
	}
	cause := fmt.Errorf("the source lost %q and gained %q; after a rename run `%s`, and otherwise `%s`", rename.lost, rename.gained,
		tableCommand("alter", table, "--rename", cmdline.JoinList(pairs...)), tableCommand("alter", table, "--drop", cmdline.JoinList(rename.lost...)))
	if slices.ContainsFunc(table.Versions, func(v arrowcast.Version) bool { return v.Schema.HasField(rename.gained[0]) }) {
		cause = fmt.Errorf("%w; but if the event is from before %q was dropped, add that to the ingestion's --exclude", cause, rename.gained[0])
	}
	return r.awaitDecision(records, cause)
}

// planFormerNames handles events from before a rename, which another partition or a restarted connector can still send. The plan is
// zero if there are none.
func (r *run) planFormerNames(table *tablecatalog.Table, changes *convert.Changes) plan {
	if convert.IsDocumentKey(table.Options.PrimaryKey) {
		return plan{}
	}
	var first map[string]string
	var latest []convert.SourceColumn
	for i := range changes.Events {
		columns := changes.Events[i].Columns
		if len(columns) == 0 || slices.Equal(columns, latest) {
			continue
		}
		names := r.formerNames(table, columns)
		if latest == nil {
			first = names
		} else if !maps.Equal(names, first) {
			return isolating(int32(i))
		}
		latest = columns
	}
	return plan{formerNames: first}
}

// formerNames returns the present names of those of an event's columns that the table has renamed, or nil. A name is a new column
// instead if the event also has the renamed one, or if the event before it had neither.
func (r *run) formerNames(table *tablecatalog.Table, columns []convert.SourceColumn) (names map[string]string) {
	renamed := sync.OnceValue(func() map[string]string { return renamedColumns(table) })
	has := func(columns []convert.SourceColumn, name string) bool {
		return slices.ContainsFunc(columns, func(c convert.SourceColumn) bool { return c.Name == name })
	}
	for _, c := range columns {
		if table.Newest().Schema.HasField(c.Name) || r.converter.Excludes(c.Name) {
			continue
		}
		name, isRenamed := renamed()[c.Name]
		if !isRenamed || has(columns, name) || slices.Contains(table.Options.PrimaryKey, name) {
			continue
		}
		if before := r.worker.tracker.sourceColumns(); !has(before, name) && !has(before, c.Name) {
			continue
		}
		if names == nil {
			names = map[string]string{}
		}
		names[c.Name] = name
	}
	return names
}

// awaitDecision holds up the first of some records, or fails it if a person has decided to skip it.
func (r *run) awaitDecision(records []convert.Record, cause error) (plan, error) {
	record := &records[0]
	switch {
	case r.mayWait(record):
		return plan{}, r.worker.blockedByRecord(record.Partition, record.Offset, fmt.Errorf("offset %d: %w", record.Offset, cause))
	case len(records) > 1:
		return isolating(0), nil
	}
	return failing(cause), nil
}

// renamedColumns returns the present names of a table's columns by their former ones.
func renamedColumns(t *tablecatalog.Table) map[string]string {
	return tableservice.RestChangesOf(t, protocol.Reshape{}).Renamed()
}

// checkNoRenames refuses to decode a topic of Debezium again if its earlier events have a column under another name. Unlike the
// ingestion, a refill cannot wait for a person at that event.
func (rf *Refills) checkNoRenames(d *definition) error {
	t := rf.definitions.tableOf(d)
	if t == nil || d.Format != protocol.FormatDebezium {
		return nil
	}
	renamed := renamedColumns(t)
	for _, former := range slices.Sorted(maps.Keys(renamed)) {
		if !slices.Contains(d.Exclude, former) {
			return tableservice.Errorf(tableservice.Precondition, "column %q was renamed to %q, so the new table would have the earlier values in a "+
				"column of their own; %s", former, renamed[former], rebuild.AllowLossHint)
		}
	}
	return nil
}
