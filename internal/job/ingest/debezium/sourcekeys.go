package debezium

import (
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
)

// sourceKeyCheck finds the Debezium events of a batch that would merge two rows of the database or leave one behind, because the
// table has another primary key. An event alone does not show that, so it is compared with the stored rows.
type sourceKeyCheck struct {
	table Table
	batch *convert.Batch
	keys  *convert.SourceKeys
	// sourceOf has the source's key of the rows that the batch may touch, by their primary key. primaryOf is the reverse, and may
	// have rows that are gone.
	sourceOf  map[string]string
	primaryOf map[string]string
}

// CheckSourceKeys turns the events of a batch into failures that would merge two rows of the database or leave one behind. keys are
// those that the rows have in the database.
func CheckSourceKeys(ctx context.Context, table Table, keys *convert.SourceKeys, b *convert.Batch) error {
	check := sourceKeyCheck{table: table, batch: b, keys: keys, sourceOf: map[string]string{}, primaryOf: map[string]string{}}
	if err := check.load(ctx); err != nil {
		return fmt.Errorf("reading the keys of table %q: %w", table.Name, err)
	}
	reasons := map[int32]error{}
	for row, index := range b.Index {
		if reasons[index] == nil {
			reasons[index] = check.apply(row)
		}
	}
	return b.Withhold(func(index int32) error { return reasons[index] })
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
	return c.table.Rows.Lookup(ctx, selectColumns(c.batch.Rows, columns), func(found arrow.RecordBatch) {
		for row := range int(found.NumRows()) {
			c.note(c.primaryKey(found, row), convert.KeyText(found, c.keys.Columns, row))
		}
	})
}

// scanFor notes the stored rows with some keys of the source, for which the table has no index.
func (c *sourceKeyCheck) scanFor(ctx context.Context, wanted map[string]bool) error {
	columns := slices.Compact(slices.Sorted(slices.Values(slices.Concat(c.table.Options.PrimaryKey, c.keys.Columns))))
	return c.table.Rows.Scan(ctx, columns, func(rows arrow.RecordBatch) {
		for row := range int(rows.NumRows()) {
			if source := convert.KeyText(rows, c.keys.Columns, row); wanted[source] {
				c.note(c.primaryKey(rows, row), source)
			}
		}
	})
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
