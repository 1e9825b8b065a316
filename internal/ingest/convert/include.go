package convert

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// recordTypes has the types of a record's parts, which are those of the table kafka.TOPIC.
var recordTypes = map[string]arrow.DataType{
	"key": arrow.BinaryTypes.Binary, "value": arrow.BinaryTypes.Binary, "timestamp": arrow.FixedWidthTypes.Timestamp_ms,
	"partition": arrow.PrimitiveTypes.Int32, "offset": arrow.PrimitiveTypes.Int64,
	"headers": arrow.ListOf(arrow.StructOf(
		arrow.Field{Name: "key", Type: arrow.BinaryTypes.String},
		arrow.Field{Name: "value", Type: arrow.BinaryTypes.Binary, Nullable: true})),
}

// includedPrefix begins the name of a column that holds a part of the record.
const includedPrefix = "_"

func checkInclude(parts []string) error {
	for i, part := range parts {
		if recordTypes[part] == nil || part == "value" {
			return fmt.Errorf("cannot include %.100q: the parts of a record are key, headers, timestamp, partition and offset", part)
		}
		if slices.Contains(parts[:i], part) {
			return fmt.Errorf("%s is included twice", part)
		}
	}
	return nil
}

func (c *Converter) isIncluded(f arrow.Field) bool {
	part, ok := strings.CutPrefix(f.Name, includedPrefix)
	return ok && slices.Contains(c.spec.Include, part)
}

// includedFields returns the added columns. The key is a string if the table says so.
func (c *Converter) includedFields(table *arrow.Schema) (fields []arrow.Field) {
	for _, part := range c.spec.Include {
		f := arrow.Field{Name: includedPrefix + part, Type: recordTypes[part], Nullable: true}
		if have, ok := table.FieldsByName(f.Name); ok && part == "key" && have[0].Type.ID() == arrow.STRING {
			f.Type = arrow.BinaryTypes.String
		}
		fields = append(fields, f)
	}
	return fields
}

// withIncluded adds the columns for parts of the records.
func (c *Converter) withIncluded(p Part, records []Record, table *arrow.Schema) Part {
	if len(c.spec.Include) == 0 {
		return p
	}
	fields, columns := p.Rows.Schema().Fields(), slices.Clone(p.Rows.Columns())
	for i, f := range c.includedFields(table) {
		data := RecordColumn(c.spec.Include[i], records, p.Index).Data()
		fields = append(fields, f)
		columns = append(columns, array.MakeFromData(array.NewData(f.Type, data.Len(), data.Buffers(), data.Children(), data.NullN(), 0)))
	}
	p.Rows = array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, int64(len(p.Index)))
	return p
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
