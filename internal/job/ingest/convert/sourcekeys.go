package convert

import (
	"context"
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// SourceKeys is the keys that the rows of a [Batch] have in their database, where the table has another primary key.
type SourceKeys struct {
	// Columns are the fields of the records' keys that the table has.
	Columns []string
	// Texts has the [KeyText] of each row, and is empty for a delete whose key cannot be read.
	Texts []string
	// MayMove says for each row that it may have another primary key than its stored one: an update that does not say so, or a delete
	// whose old row has fillers.
	MayMove []bool
}

// KeyText returns a text that is equal for rows with equal values in some columns.
func KeyText(rows arrow.RecordBatch, columns []string, row int) string {
	var text []byte
	for _, name := range columns {
		text = append(arrowtext.AppendJSON(text, column(rows, name), row), ',')
	}
	return string(text)
}

// SourceKeys returns nil unless a batch has Debezium events whose key is another than the primary key that the definition names.
// It gives the batch a caveat if the table lacks a field of that key. It returns the errors of [Converter.Decode].
func (c *Converter) SourceKeys(ctx context.Context, records []Record, changes *Changes, b *Batch, primaryKey []string) (*SourceKeys, error) {
	if !c.debezium() || len(c.spec.Options.PrimaryKey) == 0 || len(b.Index) == 0 || slices.Equal(c.sourceKey(primaryKey), []string{includedPrefix + "key"}) {
		return nil, nil
	}
	fields, err := c.commonKeyFields(ctx, records, b.Index)
	if err != nil || isSameKey(fields, c.sourceKey(primaryKey)) {
		return nil, err
	}
	if changes.hasDocuments {
		fields = []string{documentIDField}
	}
	table := b.Rows.Schema()
	keys := &SourceKeys{Columns: slices.DeleteFunc(slices.Clone(fields), func(name string) bool { return !table.HasField(name) })}
	if slices.ContainsFunc(fields, func(name string) bool { return !table.HasField(name) && !c.copiesToKey(name, primaryKey) }) {
		b.AddCaveat(UncheckedKey)
	}
	if len(keys.Columns) == 0 {
		return nil, nil
	}
	deleted, err := c.deletedKeys(ctx, records, b, keys.Columns)
	if err != nil {
		return nil, err
	}
	// An update of the source's own key arrives as a delete and a create, and a part of that key tells no row from another.
	canMove := len(keys.Columns) == len(fields) && slices.ContainsFunc(primaryKey, func(name string) bool { return !slices.Contains(fields, name) })
	for row, index := range b.Index {
		e := &changes.Events[index]
		text := deleted[index]
		switch {
		case b.Deleted[index]:
		case b.Deletes(b.Rows, row, index): // it follows the row with the new key
			text = keys.Texts[row-1]
		default:
			text = KeyText(b.Rows, keys.Columns, row)
		}
		lacksBefore := e.op == opUpdate && !e.before.isRow()
		keys.Texts = append(keys.Texts, text)
		mayMove := lacksBefore || !changes.enveloped
		if b.Deleted[index] {
			_, isFiltered := slices.BinarySearch(b.Filtered, index)
			mayMove = text != "" && !isFiltered
		}
		keys.MayMove = append(keys.MayMove, canMove && mayMove)
	}
	return keys, nil
}

// copiesToKey reports whether a top-level field is in the primary key under another name.
func (c *Converter) copiesToKey(field string, primaryKey []string) bool {
	return slices.ContainsFunc(c.reshaping.copies, func(copied copiedField) bool {
		return slices.Equal(copied.path, []string{field}) && slices.Contains(primaryKey, copied.name)
	})
}

// commonKeyFields returns [ErrSplit] unless the keys of some records all have the same fields.
func (c *Converter) commonKeyFields(ctx context.Context, records []Record, index []int32) ([]string, error) {
	check := c.newKeyCheck(nil)
	var common []string
	for i, at := range index {
		fields, err := check.keyFields(ctx, records[at])
		if err != nil {
			return nil, err
		}
		if i > 0 && !slices.Equal(fields, common) {
			return nil, ErrSplit
		}
		common = fields
	}
	return common, nil
}

// deletedKeys returns the texts of a batch's deletes by their records, since their rows have only the primary key.
func (c *Converter) deletedKeys(ctx context.Context, records []Record, b *Batch, columns []string) (map[int32]string, error) {
	index := slices.DeleteFunc(slices.Clone(b.Index), func(at int32) bool { return !b.Deleted[at] })
	if len(index) == 0 {
		return nil, nil
	}
	schema := arrowcast.Subset(b.Rows.Schema(), arrow.NewSchema(nil, nil), columns...)
	keys, err := c.readKeys(ctx, records, index, schema.Fields())
	if err != nil {
		return nil, err
	}
	texts := map[int32]string{}
	for _, part := range keys.Rows {
		part.Rows = asRows(prune(asStruct(part.Rows), arrow.StructOf(schema.Fields()...)))
		converter, err := arrowcast.ByName(part.Rows.Schema(), schema)
		if errors.Is(err, arrowcast.ErrMismatch) {
			continue
		}
		if err != nil {
			return nil, err
		}
		converted, _ := part.salvage(converter.Convert) // the others get no text
		for _, part := range converted {
			for row, at := range part.Index {
				texts[at] = KeyText(part.Rows, columns, row)
			}
		}
	}
	return texts, nil
}
