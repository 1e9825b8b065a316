package ingest

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/debezium"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Debezium's events cannot tell a renamed column from one that was dropped and another that was added. Either guess can leave wrong
// rows, so the ingestion waits until a person has renamed, dropped or added a column of the table.

// possibleRename is an event that lacks columns of the one before it, and has others that the table lacks. It may also have
// lost none, if it has gained one that the table has dropped.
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
		returns := table != nil && slices.ContainsFunc(gained, func(name string) bool { return r.worker.formerNames(table)[name].IsDropped })
		if (len(lost) > 0 && len(gained) > 0) || returns {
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
	if len(rename.lost) == 0 {
		return r.awaitDecision(records, fmt.Errorf("the source gained %q, and the table has dropped such a column; "+
			"to store it, run 'tidemark table alter %s --add', and otherwise add it to the ingestion's --exclude", rename.gained, table.Name))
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
	if r.worker.formerNames(table)[rename.gained[0]].IsDropped {
		cause = fmt.Errorf("%w; but if the event is from before %q was dropped, add that to the ingestion's --exclude", cause, rename.gained[0])
	}
	return r.awaitDecision(records, cause)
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
	return t.FormerNames(protocol.Reshape{}).Renamed()
}

// checkNoRenames refuses to decode a topic of Debezium again if its earlier events have a column under another name, unless the
// new table learns of that. It never does for the key.
func (rf *Refills) checkNoRenames(d *definition) error {
	t := rf.definitions.tableOf(d)
	if t == nil || d.Format != protocol.FormatDebezium {
		return nil
	}
	renamed := renamedColumns(t)
	for _, former := range slices.Sorted(maps.Keys(renamed)) {
		isFollowed := rf.o.Meta.View().Level() >= meta.LevelRelease0120 && !slices.Contains(t.Options.PrimaryKey, renamed[former])
		if !isFollowed && !slices.Contains(d.Exclude, former) {
			return tableservice.Errorf(tableservice.Precondition, "column %q was renamed to %q, so the new table would have the earlier values in a "+
				"column of their own; %s", former, renamed[former], rebuild.AllowLossHint)
		}
	}
	return nil
}
