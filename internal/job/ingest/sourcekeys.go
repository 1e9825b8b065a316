package ingest

import (
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/rowscan"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// sourceKeyCheck finds the Debezium events of a batch that would merge two rows of the database or leave one behind, because the
// table has another primary key. An event alone does not show that, so it is compared with the stored rows.
type sourceKeyCheck struct {
	tables *tableservice.Service
	table  *tablecatalog.Table
	batch  *convert.Batch
	keys   *convert.SourceKeys
	// sourceOf has the source's key of the rows that the batch may touch, by their primary key. primaryOf is the reverse, and may
	// have rows that are gone.
	sourceOf  map[string]string
	primaryOf map[string]string
}

// checkSourceKeys turns such events into failures. A table with aggregates is meant to merge rows.
func (r *run) checkSourceKeys(ctx context.Context, table *tablecatalog.Table, records []convert.Record, changes *convert.Changes, b *convert.Batch) error {
	if len(table.Options.Aggregates) > 0 {
		return nil
	}
	keys, err := r.converter.SourceKeys(ctx, records, changes, b, table.Options.PrimaryKey)
	if err != nil || keys == nil {
		return err
	}
	check := sourceKeyCheck{tables: r.o.Tables, table: table, batch: b, keys: keys, sourceOf: map[string]string{}, primaryOf: map[string]string{}}
	if err := check.load(auth.WithoutSession(ctx)); err != nil { // no stored value is shown to the creator
		return fmt.Errorf("reading the keys of table %q: %w", table.Name, err)
	}
	reasons := map[int32]error{}
	for row, index := range b.Index {
		if reasons[index] == nil {
			reasons[index] = check.apply(row)
		}
	}
	return withhold(b, func(index int32) error { return reasons[index] })
}

func (c *sourceKeyCheck) primaryKey(rows arrow.RecordBatch, row int) string {
	return convert.KeyText(rows, c.table.Options.PrimaryKey, row)
}

func (c *sourceKeyCheck) note(primary, source string) {
	c.sourceOf[primary] = source
	c.primaryOf[source] = primary
}

// load finds the stored rows with the batch's primary keys, and those with the source's key of a change that has none of them.
func (c *sourceKeyCheck) load(ctx context.Context) error {
	primaryKey := c.table.Options.PrimaryKey
	prefix := primaryKey[:min(len(c.keys.Columns), len(primaryKey))]
	if !slices.ContainsFunc(c.keys.Columns, func(name string) bool { return !slices.Contains(prefix, name) }) {
		if !slices.Contains(c.keys.MayMove, true) { // and no two rows of the source can have one primary key
			return nil
		}
		return c.lookUp(ctx, prefix)
	}
	if err := c.lookUp(ctx, primaryKey); err != nil {
		return err
	}
	wanted := map[string]bool{}
	written := map[string]bool{}
	for row, source := range c.keys.Texts {
		if c.keys.MayMove[row] && c.primaryOf[source] == "" && !written[source] {
			wanted[source] = true
		}
		written[source] = true
	}
	if len(wanted) == 0 {
		return nil
	}
	return c.scanFor(ctx, wanted)
}

// lookUp notes the stored rows that agree with one of the batch in the first columns of the primary key.
func (c *sourceKeyCheck) lookUp(ctx context.Context, columns []string) error {
	return c.tables.Lookups.EachStored(ctx, c.table, selectColumns(c.batch.Rows, columns), func(found arrow.RecordBatch) {
		for row := range int(found.NumRows()) {
			c.note(c.primaryKey(found, row), convert.KeyText(found, c.keys.Columns, row))
		}
	})
}

// scanFor notes the stored rows with some keys of the source, for which the table has no index.
func (c *sourceKeyCheck) scanFor(ctx context.Context, wanted map[string]bool) error {
	described, err := c.tables.Catalog.DescribeTable(ctx, protocol.Named{Name: c.table.Name})
	if err != nil {
		return err
	}
	columns := slices.Compact(slices.Sorted(slices.Values(slices.Concat(c.table.Options.PrimaryKey, c.keys.Columns))))
	for _, b := range described.Buckets {
		ticket := flightrpc.Scan{Op: flightrpc.OpScan, Bucket: b.Bucket, Snapshot: true, MaxBytes: -1, SchemaID: new(c.table.Newest().ID)}
		ticket.Columns = columns
		err := rowscan.Bucket(ctx, c.tables, ticket, nil, func(rows arrow.RecordBatch, _ tableservice.Batch) (bool, error) {
			for row := range int(rows.NumRows()) {
				if source := convert.KeyText(rows, c.keys.Columns, row); wanted[source] {
					c.note(c.primaryKey(rows, row), source)
				}
			}
			return true, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// apply returns why a row of the batch must not be stored, or notes what it changes.
func (c *sourceKeyCheck) apply(row int) error {
	primary, source := c.primaryKey(c.batch.Rows, row), c.keys.Texts[row]
	stored, exists := c.sourceOf[primary]
	deletes := c.batch.Deletes(c.batch.Rows, row, c.batch.Index[row])
	isElsewhere := !exists && c.keys.MayMove[row] && c.sourceOf[c.primaryOf[source]] == source
	switch {
	case exists && stored != source:
		return fmt.Errorf("the row with its primary key %q has other values in %q, the key of the source, so two rows would be merged; "+
			"ingest the topic into a table with the source's key", c.table.Options.PrimaryKey, c.keys.Columns)
	case isElsewhere && deletes:
		return fmt.Errorf("the delete lacks the values of the primary key %q that its row has; use REPLICA IDENTITY FULL and message.key.columns",
			c.table.Options.PrimaryKey)
	case isElsewhere:
		return convert.KeyUpdateError(c.table.Options.PrimaryKey)
	case deletes:
		delete(c.sourceOf, primary)
	default:
		c.note(primary, source)
	}
	return nil
}

func selectColumns(rows arrow.RecordBatch, names []string) arrow.RecordBatch {
	schema := arrowcast.Subset(rows.Schema(), arrow.NewSchema(nil, nil), names...)
	var columns []arrow.Array
	for _, f := range schema.Fields() {
		columns = append(columns, rows.Column(rows.Schema().FieldIndices(f.Name)[0]))
	}
	return array.NewRecordBatch(schema, columns, rows.NumRows())
}
