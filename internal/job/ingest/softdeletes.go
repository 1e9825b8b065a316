package ingest

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/table/softdelete"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// checkSoftDeletes takes the definition's table, or nil if that does not exist yet.
func (d *definition) checkSoftDeletes(t *tablecatalog.Table) error {
	if !d.SoftDeletes {
		return nil
	}
	schema, options := d.Schema.Schema, d.Options
	if t != nil {
		schema, options = t.Newest().Schema, t.Options
	}
	if len(options.PrimaryKey) == 0 && (t != nil || d.Format != protocol.FormatDebezium) {
		return invalid("soft deletes need a table with a primary key; a new one gets it from --primary-key or --format debezium")
	}
	if err := softdelete.Check(schema, options); err != nil {
		return invalid("%v", err)
	}
	return nil
}

// prepareSoftDeletes fails unless a table has the column for soft deletes. It adds that, so that the next attempt succeeds.
func (r *run) prepareSoftDeletes(ctx context.Context, table *tablecatalog.Table) error {
	if err := r.def.checkSoftDeletes(table); err != nil || table.Newest().Schema.HasField(softdelete.Column) {
		return err
	}
	growth := &convert.Growth{Input: arrow.NewSchema(append(table.Newest().Schema.Fields(), softdelete.Field(nil)), nil)}
	growth.Add.Schema = arrow.NewSchema([]arrow.Field{softdelete.Field(nil)}, nil)
	if err := r.target.alter(ctx, table, growth); err != nil {
		return err
	}
	return tableservice.Errorf(tableservice.Aborted, "table %q has just gained the column %s", table.Name, softdelete.Column)
}

// markDeletes returns the batch to write in place of b, which differs if the definition has soft deletes.
func (r *run) markDeletes(ctx context.Context, table *tablecatalog.Table, records []convert.Record, b *convert.Batch) (*convert.Batch, error) {
	if !r.def.SoftDeletes || len(b.Index) == 0 || !b.HasDeletes() {
		return b, nil
	}
	if err := r.prepareSoftDeletes(ctx, table); err != nil {
		return nil, err
	}
	changes := make([]softdelete.Change, len(b.Index))
	for row, index := range b.Index {
		_, isFiltered := slices.BinarySearch(b.Filtered, index)
		switch {
		case isFiltered: // the source still has the row
			changes[row].Kind = softdelete.Remove
		case b.Deletes(b.Rows, row, index):
			timeMs, err := r.converter.DeletionTime(ctx, &records[index], r.o.Now().UnixMilli())
			if err != nil {
				return nil, err
			}
			changes[row] = softdelete.Change{Kind: softdelete.Delete, TimeMs: timeMs}
		}
	}
	rows, positions, err := softdelete.Mark(b.Rows, table.Options.PrimaryKey, changes, r.lookupIn(ctx, table))
	if err != nil {
		return nil, err
	}
	written, err := bucketRows{rows: rows, index: b.Index}.take(positions)
	marked := *b
	marked.Rows = written.rows
	marked.Index = written.index
	return &marked, err
}

// lookupIn needs no right to read the table, since no stored value is shown to the creator.
func (r *run) lookupIn(ctx context.Context, table *tablecatalog.Table) softdelete.Lookup {
	return func(keys arrow.RecordBatch, visit func(arrow.RecordBatch)) error {
		return r.o.Tables.Lookups.EachStored(auth.WithoutSession(ctx), table, keys, visit)
	}
}
