package arrowtext

import (
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// Builder collects rows of text values into record batches, in garbage-collected memory.
type Builder struct {
	schema     *arrow.Schema
	builders   []array.Builder
	parsers    []Parser
	rows, size int
}

// NewBuilder takes a style for each column, or none for decimal points and no order of day and month.
func NewBuilder(schema *arrow.Schema, styles ...Style) *Builder {
	b := &Builder{schema: schema}
	for i, f := range schema.Fields() {
		style := Style{Decimal: '.'}
		if len(styles) > 0 {
			style = styles[i]
		}
		builder := array.NewBuilder(memory.NewGoAllocator(), f.Type)
		b.builders, b.parsers = append(b.builders, builder), append(b.parsers, NewParser(builder, f.Nullable, style))
	}
	return b
}

// Append adds a row with one value for each column. After an error, call Finish before appending again.
func (b *Builder) Append(row []Value) error {
	for i, parse := range b.parsers {
		if err := parse(row[i]); err != nil {
			return fmt.Errorf("column %q: %w", b.schema.Field(i).Name, err)
		}
		b.size += len(row[i].Text) + 6
	}
	b.rows++
	return nil
}

// Size estimates the bytes of the pending rows.
func (b *Builder) Size() int { return b.size }

// Finish returns the rows that were appended without error since the last call.
func (b *Builder) Finish() arrow.RecordBatch {
	columns := make([]arrow.Array, len(b.builders))
	for i, builder := range b.builders {
		columns[i] = finish(builder, b.rows)
		builder.Reserve(b.rows) // the next batch is likely to be as long
	}
	rows := b.rows
	b.rows, b.size = 0, 0
	return array.NewRecordBatch(b.schema, columns, int64(rows))
}

// Row returns one row of the named columns of a schema, such as a key that a person typed.
func Row(schema *arrow.Schema, columns, texts []string) (arrow.RecordBatch, error) {
	fields, values := make([]arrow.Field, len(columns)), make([]Value, len(columns))
	for i, name := range columns {
		found, ok := schema.FieldsByName(name)
		if !ok {
			return nil, fmt.Errorf("there is no column %q", name)
		}
		fields[i], values[i] = found[0], Value{texts[i], Untyped}
	}
	b := NewBuilder(arrow.NewSchema(fields, nil))
	if err := b.Append(values); err != nil {
		return nil, err
	}
	return b.Finish(), nil
}
