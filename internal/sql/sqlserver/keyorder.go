package sqlserver

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/format/table/textnumbers"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlquery"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// maxPageEnd bounds LIMIT plus OFFSET.
	maxPageEnd = 1 << 16
	// textSampleRows is how many values of a sorted column of text tell whether they are numbers.
	textSampleRows = 64
)

// followsKey reports whether the result is among the first or last rows of the buckets, which are in the order of their primary keys.
func (o *ordered) followsKey() bool {
	st := o.statement
	if slices.ContainsFunc(o.keys, func(key sqlquery.SortKey) bool { return !sortsAsInSQL(st.field(key.Column)) }) {
		return false
	}
	if st.HasExtremes() {
		return !slices.ContainsFunc(o.keys, func(key sqlquery.SortKey) bool {
			return !slices.Contains(st.definition.Options.PrimaryKey, key.Column) || st.keyOrder(st.definition, key) == ""
		})
	}
	return st.Limit != nil && *st.Limit <= maxPageEnd-st.Offset && st.keyOrder(st.definition, o.keys...) != ""
}

// sortsAsInSQL reports whether [sqlquery.Sort], and the encoding of keys if it has the type, order a column as DuckDB does.
func sortsAsInSQL(f arrow.Field) bool {
	return workerType(f) != nil || arrowcast.ExtensionName(f) == "arrow.uuid" || (rowcodec.IsKeyType(f.Type) && !arrowcast.IsExtension(f))
}

// keyOrder returns the [flightrpc.Scan.KeyOrder] in which the matching rows of each bucket are sorted by some keys, or "".
func (st *statement) keyOrder(t *protocol.Table, keys ...sqlquery.SortKey) string {
	fixed := st.where.FixedColumns(st.table)
	for _, text := range t.Options.PartitionBy {
		if f := routing.ParsePartitionField(text, st.table); f.Period == "" && slices.Contains(t.Options.PrimaryKey, f.Column) {
			fixed = append(fixed, f.Column)
		}
	}
	switch isDescending, ok := sqlquery.KeyOrder(keys, t.Options.PrimaryKey, fixed); {
	case !ok:
		return ""
	case isDescending:
		return flightrpc.Descending
	}
	return flightrpc.Ascending
}

// readFirst returns rows, in any order, that include the first count in the order of some keys.
func (o *ordered) readFirst(ctx context.Context, plan *tableservice.Plan, keys []sqlquery.SortKey, count int64) (_ arrow.RecordBatch, warnings []string, _ error) {
	order := o.statement.keyOrder(plan.Table, keys...)
	if order == "" { // a rebuild has changed the key
		return nil, nil, errNotSorted
	}
	fromEach := count
	samples := map[string][]string{}
	for _, key := range keys {
		if rowcodec.IsText(o.statement.field(key.Column).Type) {
			samples[key.Column] = nil
			fromEach = max(count, 1+textSampleRows/int64(max(len(plan.Tickets), 1)))
		}
	}
	var first collected
	err := o.server.tables.Scans.ReadFirstKeys(ctx, plan, fromEach, order, func(rows arrow.RecordBatch, _ protocol.Batch) error {
		for column, sample := range samples {
			samples[column] = extendSample(sample, sqlquery.SortKey{Column: column}.Values(rows))
		}
		first.add(rows)
		if first.rows <= max(maxSortedRows, 2*count) && first.bytes <= 2*maxSortedBytes {
			return nil
		}
		return first.trim(keys, count)
	})
	if err != nil {
		return nil, nil, err
	}
	for _, key := range keys {
		warnings = append(warnings, textnumbers.InSort(key.Column, samples[key.Column])...)
	}
	return arrowbatch.Concatenate(plan.Schema, first.parts), warnings, nil
}

func extendSample(sample []string, texts arrow.Array) []string {
	for row := 0; row < texts.Len() && len(sample) < textSampleRows; row++ {
		if texts.IsValid(row) {
			sample = append(sample, texts.ValueStr(row))
		}
	}
	return sample
}

// trim keeps the first count rows in the order of some keys. It fails if those are too large.
func (c *collected) trim(keys []sqlquery.SortKey, count int64) error {
	rows := arrowbatch.Concatenate(c.parts[0].Schema(), c.parts)
	rows, err := arrowcast.Take(rows, sqlquery.Sort(rows, keys)[:min(count, rows.NumRows())])
	if err != nil {
		return err
	}
	*c = collected{}
	c.add(rows)
	if c.bytes > maxSortedBytes {
		return errNotSorted
	}
	return nil
}

// extremes returns the result of a statement with min or max.
func (o *ordered) extremes(ctx context.Context, plan *tableservice.Plan) (_ arrow.RecordBatch, warnings []string, _ error) {
	columns := make([]arrow.Array, len(o.keys))
	for i, key := range o.keys {
		rows, more, err := o.readFirst(ctx, plan, o.keys[i:i+1], 1)
		if err != nil {
			return nil, nil, err
		}
		warnings = append(warnings, more...)
		indices := append(sqlquery.Sort(rows, o.keys[i:i+1]), -1) // null if there is no row
		if rows, err = o.take(rows, indices[:1]); err != nil {
			return nil, nil, err
		}
		columns[i] = key.Values(rows)
	}
	return array.NewRecordBatch(o.statement.projection.Schema, columns, 1), warnings, nil
}

// withDuckDBNames asks a worker, if there is one, for the names of min and max. They depend on DuckDB's keywords. It returns nil after an error.
func (o *ordered) withDuckDBNames(ctx context.Context, q Query, rows arrow.RecordBatch) arrow.RecordBatch {
	described, err := o.server.describeQuery(ctx, q)
	if hasNoWorker(err) {
		return rows
	}
	if err != nil || described.Result.NumFields() != int(rows.NumCols()) {
		return nil
	}
	fields := rows.Schema().Fields()
	for i := range fields {
		fields[i].Name = described.Result.Field(i).Name
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), rows.Columns(), rows.NumRows())
}
