package ingest

import (
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// A migration can give a new column values in the source's older rows that none of Debezium's events has. Null would be wrong there,
// and only a person knows the values. So the ingestion waits until the table has the column, with or without a default.

// findUnknownBackfill returns the first row's event with such columns that are not among the known ones. part is nil if there is none.
func (r *run) findUnknownBackfill(primaryKey []string, changes *convert.Changes, isKnown func(name string) bool) (part *convert.Part, names []string) {
	if len(changes.Events) == 0 || len(primaryKey) == 0 || r.def.IgnoreExtra { // a log's events did lack the column
		return nil, nil
	}
	for i, each := range changes.Rows {
		if len(each.Index) == 0 || (part != nil && part.Index[0] < each.Index[0]) {
			continue
		}
		event := &changes.Events[each.Index[0]]
		var unknown []string
		for _, c := range event.Columns {
			if !isKnown(c.Name) && !r.converter.WasLeftOut(c.Name) && event.BackfillOf(c.Name) == convert.BackfillUnknown {
				unknown = append(unknown, c.Name)
			}
		}
		if unknown != nil {
			part = &changes.Rows[i]
			names = unknown
		}
	}
	return part, names
}

// planFirstBackfill keeps such a column out of a new table, if the first event lacks it. Otherwise the plan is zero.
func (r *run) planFirstBackfill(primaryKey []string, changes *convert.Changes) plan {
	if !r.mayAwaitRebuild() && !r.def.isReplaying() {
		return plan{}
	}
	first := slices.IndexFunc(changes.Events, func(e convert.Event) bool { return len(e.Columns) > 0 })
	isInFirst := func(name string) bool {
		return slices.ContainsFunc(changes.Events[first].Columns, func(c convert.SourceColumn) bool { return c.Name == name })
	}
	if part, _ := r.findUnknownBackfill(primaryKey, changes, isInFirst); part != nil {
		return isolating(part.Index[0])
	}
	return plan{}
}

// planBackfill returns a zero plan unless a record would add such a column to a table that has rows.
func (r *run) planBackfill(ctx context.Context, table *tablecatalog.Table, records []convert.Record, changes *convert.Changes) (plan, error) {
	schema := table.Newest().Schema
	part, names := r.findUnknownBackfill(table.Options.PrimaryKey, changes, schema.HasField)
	if _, isDryRun := r.target.(*draft); part == nil || isDryRun {
		return plan{}, nil
	}
	var added []arrow.Field
	if growth := r.converter.Grow(schema, table.Options, *part); growth != nil && growth.Add.Schema != nil {
		added = slices.DeleteFunc(growth.Add.Fields(), func(f arrow.Field) bool { return !slices.Contains(names, f.Name) })
	}
	switch {
	case len(added) == 0:
		return plan{}, nil
	case len(records) > 1:
		return isolating(part.Index[0]), nil
	}
	isEmpty, err := r.worker.definitions.isEmpty(ctx, table)
	if err != nil {
		return plan{}, fmt.Errorf("counting the rows that lack %q: %w", names, err)
	}
	if isEmpty {
		return plan{}, nil
	}
	cause := fmt.Errorf("the source gained %q, whose values in older rows no event has; if that was a constant, use SQL's "+
		"ADD COLUMN with it as the DEFAULT, and otherwise run `%s` and take an incremental snapshot",
		names, cmdline.Join("tidemark", "table", "alter", r.def.Table, "--add", arrowtext.FormatFields(added)))
	switch {
	case r.def.Refills != "": // its successor goes on waiting, or else the rebuild stops
		return plan{}, r.worker.blockedByRecord(records[0].Partition, records[0].Offset, cause)
	case r.mayAwaitRebuild():
		return r.awaitDecision(records, cause)
	}
	return failing(cause), nil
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
