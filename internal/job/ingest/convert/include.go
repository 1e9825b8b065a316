package convert

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/format/table/softdelete"
)

// recordTypes has the types of a record's parts, which are the types of the columns of the table kafka.TOPIC.
var recordTypes = map[string]arrow.DataType{
	"key": arrow.BinaryTypes.Binary, "value": arrow.BinaryTypes.Binary, "timestamp": arrow.FixedWidthTypes.Timestamp_ms,
	"partition": arrow.PrimitiveTypes.Int32, "offset": arrow.PrimitiveTypes.Int64,
	"headers": arrow.ListOf(arrow.StructOf(
		arrow.Field{Name: "key", Type: arrow.BinaryTypes.String},
		arrow.Field{Name: "value", Type: arrow.BinaryTypes.Binary, Nullable: true})),
}

// includedPrefix begins the name of a column that holds a part of the record.
const includedPrefix = "_"

// The parts that say where a row is from, and their columns.
const (
	PartTopic   = "topic"
	TopicColumn = includedPrefix + PartTopic
	PartType    = "type"
	typeColumn  = includedPrefix + PartType
)

var includedParts = []string{"key", "headers", "timestamp", "partition", "offset", PartTopic, PartType}

func checkInclude(parts []string) error {
	for i, part := range parts {
		if !slices.Contains(includedParts, part) {
			return fmt.Errorf("cannot include %.100q: the parts of a record are %s", part, strings.Join(includedParts, ", "))
		}
		if slices.Contains(parts[:i], part) {
			return fmt.Errorf("%s is included twice", part)
		}
	}
	return nil
}

func (c *Converter) isIncluded(f arrow.Field) bool {
	part, ok := strings.CutPrefix(f.Name, includedPrefix)
	return (ok && slices.Contains(c.spec.Include, part)) || (c.spec.SoftDeletes && f.Name == softdelete.Column)
}

// sourceKey returns a primary key without the columns that only keep the rows of several topics or types apart.
func (c *Converter) sourceKey(primaryKey []string) []string {
	return slices.DeleteFunc(slices.Clone(primaryKey), func(name string) bool {
		return (name == TopicColumn || name == typeColumn) && c.isIncluded(arrow.Field{Name: name})
	})
}

// keyWithTopic returns the primary key of a new table for Debezium's events, given the fields of their key.
func (c *Converter) keyWithTopic(fields []string) []string {
	if len(fields) == 0 || c.spec.SharedKeys || !slices.Contains(c.spec.Include, PartTopic) {
		return fields
	}
	return slices.Concat([]string{TopicColumn}, fields)
}

// nameTypes notes the names of the records' schemas, if the definition includes them.
func (c *Converter) nameTypes(ctx context.Context, records []Record) error {
	if !slices.Contains(c.spec.Include, PartType) {
		return nil
	}
	c.values.decoder.Forget()
	for i := range records {
		record := &records[i]
		if schema, _ := unwrap(record.Value); schema != nil {
			record.typeName, _ = unquote(string(jsonAt(schema, []string{"name"})))
			continue
		}
		var err error
		record.typeName, err = c.values.decoder.TypeName(ctx, decode.Record{Data: record.Value, Headers: record.Headers})
		if err != nil {
			return err
		}
	}
	return nil
}

// includedFields returns the added columns. The key is a string if the table, which may be nil, says so.
func (c *Converter) includedFields(table *arrow.Schema) (fields []arrow.Field) {
	for _, part := range c.spec.Include {
		f := arrow.Field{Name: includedPrefix + part, Type: recordTypes[part], Nullable: true}
		if part == PartTopic || part == PartType || (part == "key" && hasTextColumn(table, f.Name)) {
			f.Type = arrow.BinaryTypes.String
		}
		fields = append(fields, f)
	}
	if c.spec.SoftDeletes {
		fields = append(fields, arrow.Field{Name: softdelete.Column, Type: softdelete.Field(table).Type, Nullable: true})
	}
	return fields
}

// hasTextColumn takes a table that may be nil.
func hasTextColumn(table *arrow.Schema, name string) bool {
	if table == nil {
		return false
	}
	have, ok := table.FieldsByName(name)
	return ok && have[0].Type.ID() == arrow.STRING
}

// withIncluded adds the columns for parts of the records.
func (c *Converter) withIncluded(p Part, records []Record, table *arrow.Schema) Part {
	if len(c.spec.Include) == 0 && !c.spec.SoftDeletes {
		return p
	}
	fields, columns := p.Rows.Schema().Fields(), slices.Clone(p.Rows.Columns())
	for _, f := range c.includedFields(table) {
		fields = append(fields, f)
		columns = append(columns, c.includedColumn(f, records, p.Index))
	}
	p.Rows = array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, int64(len(p.Index)))
	return p
}

func (c *Converter) includedColumn(f arrow.Field, records []Record, index []int32) arrow.Array {
	switch f.Name {
	case softdelete.Column:
		return array.MakeArrayOfNull(memory.DefaultAllocator, f.Type, len(index))
	case TopicColumn:
		return textColumn(index, func(int32) string { return c.spec.Topic })
	case typeColumn:
		return textColumn(index, func(at int32) string { return records[at].typeName })
	}
	data := RecordColumn(strings.TrimPrefix(f.Name, includedPrefix), records, index).Data()
	return array.MakeFromData(array.NewData(f.Type, data.Len(), data.Buffers(), data.Children(), data.NullN(), 0))
}

// textColumn has null for an empty text.
func textColumn(index []int32, textOf func(record int32) string) arrow.Array {
	texts := array.NewStringBuilder(memory.DefaultAllocator)
	texts.Reserve(len(index))
	for _, at := range index {
		if text := textOf(at); text != "" {
			texts.Append(text)
		} else {
			texts.AppendNull()
		}
	}
	return texts.NewArray()
}

// checkKeyText refuses keys that were taken for strings and are none.
func checkKeyText(rows arrow.RecordBatch) error {
	keys, ok := column(rows, includedPrefix+"key").(*array.String)
	for i := 0; ok && i < keys.Len(); i++ {
		if !utf8.ValidString(keys.Value(i)) {
			return fmt.Errorf("the key is not UTF-8, but column %q is a string", includedPrefix+"key")
		}
	}
	return nil
}

// RecordColumn returns one part of some records: "key", "value", "headers", "timestamp", "partition" or "offset".
func RecordColumn(part string, records []Record, index []int32) arrow.Array {
	builder := array.NewBuilder(memory.DefaultAllocator, recordTypes[part])
	builder.Reserve(len(index))
	for _, at := range index {
		r := &records[at]
		switch b := builder.(type) {
		case *array.Int32Builder:
			b.Append(r.Partition)
		case *array.Int64Builder:
			b.Append(r.Offset)
		case *array.TimestampBuilder:
			if r.Timestamp == -1 {
				b.AppendNull()
			} else {
				b.Append(arrow.Timestamp(r.Timestamp))
			}
		case *array.BinaryBuilder:
			if part == "key" {
				appendBytes(b, r.Key)
			} else {
				appendBytes(b, r.Value)
			}
		case *array.ListBuilder:
			b.Append(true)
			header := b.ValueBuilder().(*array.StructBuilder)
			for _, h := range r.Headers {
				header.Append(true)
				header.FieldBuilder(0).(*array.StringBuilder).Append(h.Key)
				appendBytes(header.FieldBuilder(1).(*array.BinaryBuilder), h.Value)
			}
		}
	}
	return builder.NewArray()
}

func appendBytes(b *array.BinaryBuilder, value []byte) {
	if value == nil {
		b.AppendNull()
	} else {
		b.Append(value)
	}
}
