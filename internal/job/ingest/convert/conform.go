package convert

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// Conform prepares the rows of changes for a table that has changed for them as far as it can. Where a column still has another kind
// of type than its values, it keeps the rows that have a null there, or the very text that the column's type gives for a value.
func (c *Changes) Conform(table *arrow.Schema, primaryKey []string) {
	var conformed []Part
	for _, part := range c.Rows {
		part, err := c.withFillers(part, table, primaryKey)
		if err != nil {
			c.Failures = append(c.Failures, part.Fail(err)...)
			continue
		}
		if part.Inferred { // it was read in the table's types
			conformed = append(conformed, part)
			continue
		}
		parts, failures := part.salvage(func(rows arrow.RecordBatch) (arrow.RecordBatch, error) { return inColumnKinds(rows, table, primaryKey) })
		conformed = append(conformed, parts...)
		c.Failures = append(c.Failures, failures...)
	}
	c.Rows = conformed
}

// withFillers replaces the nulls that stand for placeholders in the columns that take none.
func (c *Changes) withFillers(part Part, table *arrow.Schema, primaryKey []string) (Part, error) {
	if c.Events == nil {
		return part, nil
	}
	columns := slices.Clone(part.Rows.Columns())
	for i, values := range columns {
		name := part.Rows.ColumnName(i)
		have, known := table.FieldsByName(name)
		if !known || have[0].Nullable || values.NullN() == 0 || slices.Contains(primaryKey, name) {
			continue
		}
		var err error
		columns[i], err = withFillers(values, name, part.Index, c.Events)
		if err != nil {
			return part, err
		}
	}
	part.Rows = array.NewRecordBatch(part.Rows.Schema(), columns, part.Rows.NumRows())
	return part, nil
}

func inColumnKinds(rows arrow.RecordBatch, table *arrow.Schema, primaryKey []string) (arrow.RecordBatch, error) {
	fields, columns := rows.Schema().Fields(), slices.Clone(rows.Columns())
	for i, f := range fields {
		have, known := table.FieldsByName(f.Name)
		if !known || have[0].Type.ID() == f.Type.ID() || slices.Contains(primaryKey, f.Name) {
			continue
		}
		_, mismatch := arrowcast.ByName(arrow.NewSchema([]arrow.Field{f}, nil), arrow.NewSchema(have, nil))
		if mismatch == nil {
			continue
		}
		columns[i] = parsedExactly(columns[i], have[0].Type)
		if columns[i] == nil {
			return nil, mismatch
		}
		fields[i] = arrow.Field{Name: f.Name, Type: columns[i].DataType(), Nullable: true}
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, rows.NumRows()), nil
}

// parsedExactly returns nil unless each value is null, or a text that a type reads and writes again unchanged.
func parsedExactly(values arrow.Array, to arrow.DataType) arrow.Array {
	if values.NullN() == values.Len() {
		return array.NewNull(values.Len())
	}
	texts, isText := values.(*array.String)
	if _, isFixed := to.(arrow.FixedWidthDataType); !isText || !isFixed {
		return nil
	}
	b := array.NewBuilder(memory.DefaultAllocator, to)
	parse := arrowtext.NewParser(b, true, arrowtext.Style{Decimal: '.'})
	for row := range texts.Len() {
		if texts.IsNull(row) {
			b.AppendNull()
		} else if parse(arrowtext.Value{Text: texts.Value(row), Kind: arrowtext.Untyped}) != nil {
			return nil
		}
	}
	parsed := b.NewArray()
	for row := range texts.Len() {
		if texts.IsValid(row) && (parsed.IsNull(row) || string(rowcodec.AppendText(nil, parsed, row)) != texts.Value(row)) {
			return nil
		}
	}
	return parsed
}
