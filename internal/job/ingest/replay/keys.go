package replay

import (
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// keyReader finds the primary keys of records, also of those whose other values do not fit.
type keyReader struct {
	converter *convert.Converter
	table     *tablecatalog.Table
}

// each visits the records that change some keys, and without changes those that give no key.
func (k keyReader) each(ctx context.Context, records []convert.Record, visit func(*convert.Record, []change)) error {
	schema := k.table.Newest().Schema
	primaryKey := k.table.Options.PrimaryKey
	var b *convert.Batch
	decoded, err := k.converter.Decode(ctx, records, schema)
	if err == nil {
		b, err = k.converter.Assemble(ctx, records, decoded, arrowcast.Subset(schema, arrow.NewSchema(nil, nil), primaryKey...), primaryKey)
	}
	if errors.Is(err, convert.ErrSplit) && len(records) > 1 {
		if err := k.each(ctx, records[:len(records)/2], visit); err != nil {
			return err
		}
		return k.each(ctx, records[len(records)/2:], visit)
	}
	if err != nil {
		return err
	}
	for _, f := range b.Failures {
		visit(&records[f.Index], nil)
	}
	if len(b.Index) == 0 {
		return nil
	}
	keys := rowcodec.NewKeys(b.Rows, primaryKey)
	var key []byte
	var changes []change
	for row, index := range b.Index {
		key = keys.Append(key[:0], row)
		changes = append(changes, change{key: string(key), deletes: b.Deletes(b.Rows, row, index)})
		if row+1 == len(b.Index) || b.Index[row+1] != index {
			visit(&records[index], changes)
			changes = nil
		}
	}
	return nil
}
