package ingest

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// A migration can give a new column values in the source's older rows that none of Debezium's events has. Null would be wrong there,
// and only a person knows the values. So the ingestion waits until the table has the column, with or without a default.

// findUnknownBackfill returns the first event that the run can wait for because of such columns, and their names. These are nil if there
// is none. table is nil if it does not exist yet.
func (r *run) findUnknownBackfill(table *tablecatalog.Table, primaryKey []string, changes *convert.Changes) (index int32, names []string) {
	if len(primaryKey) == 0 || r.def.IgnoreExtra { // the rows of a log are events, which did lack the column
		return 0, nil
	}
	for m := range r.migrationsIn(table, primaryKey, changes) {
		names = slices.DeleteFunc(m.gained, func(name string) bool { return changes.Events[m.index].BackfillOf(name) != convert.BackfillUnknown })
		if len(names) > 0 && !m.isFirst {
			return m.index, names
		}
	}
	return 0, nil
}

// planBackfill returns a zero plan unless a record would add such a column to the table.
func (r *run) planBackfill(table *tablecatalog.Table, records []convert.Record, changes *convert.Changes) (plan, error) {
	index, names := r.findUnknownBackfill(table, table.Options.PrimaryKey, changes)
	switch {
	case names == nil:
		return plan{}, nil
	case index > 0:
		return isolating(index), nil
	case len(records) > 1: // a later event may have another reason to wait, or not fit
		return isolating(0), nil
	}
	var added []arrow.Field
	for _, part := range changes.Rows {
		if growth := r.converter.Grow(table.Newest().Schema, table.Options, part); growth != nil && growth.Add.Schema != nil {
			added = slices.DeleteFunc(growth.Add.Fields(), func(f arrow.Field) bool { return !slices.Contains(names, f.Name) })
		}
	}
	if len(added) == 0 {
		return plan{}, nil
	}
	return r.awaitDecision(records, fmt.Errorf("the source gained %q, whose values in older rows no event has; if that was a constant, use SQL's "+
		"ADD COLUMN with it as the DEFAULT, and otherwise run `%s` and take an incremental snapshot",
		names, tableCommand("alter", table, "--add", arrowtext.FormatFields(added))))
}

// mayLackBackfill reports whether a table's older rows may differ from the source's in a column that an event of a batch has gained.
func mayLackBackfill(b *convert.Batch, event int, name string) bool {
	backfill := b.Events[event].BackfillOf(name)
	if backfill != convert.BackfillUnknown || b.Rows == nil {
		return backfill != convert.BackfillKnown
	}
	stored, _ := b.Rows.Schema().FieldsByName(name)
	return len(stored) > 0 && arrowcast.ConstantOf(stored[0]) == nil // a default is one that a person has given it
}
