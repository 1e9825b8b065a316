// Package jsoncolumns turns the JSON values of a Kafka topic, as Flight delivers its records, into typed columns.
package jsoncolumns

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

const maxColumns = 10_000

// Decoder infers a schema from records passed to Observe, and then converts records to it.
type Decoder struct {
	// Columns, if set, selects keys, and columns of the topic by their name after an underscore, such as _offset.
	Columns []string
	// Declared columns replace inferred ones, or are added.
	Declared []arrow.Field
	// SkipInvalid skips records that are no JSON objects or do not fit the schema.
	SkipInvalid bool

	// Objects counts the values that Observe has used.
	Objects int64
	// Tombstones and Invalid count the records that Convert has skipped. A tombstone is a row if a column of the topic is selected.
	Tombstones, Invalid int64

	keys     []string
	profiles map[string]*arrowtext.Profile
	index    map[string]int // of a key in the schema
	copied   map[int]int    // columns of the topic, by index in the schema
	builder  *arrowtext.Builder
}

func column(records arrow.RecordBatch, name string) arrow.Array {
	return records.Column(records.Schema().FieldIndices(name)[0])
}

func locate(records arrow.RecordBatch, i int, err error) error {
	return fmt.Errorf("partition %s, offset %s: %w; --skip-invalid skips such records",
		column(records, "partition").ValueStr(i), column(records, "offset").ValueStr(i), err)
}

func object(value string) (arrowtext.Value, error) {
	const registryHeader = 5 // a zero and a schema id, from Confluent's serializers
	if len(value) > registryHeader && value[0] == 0 && value[registryHeader] == '{' {
		value = value[registryHeader:]
	}
	v, err := arrowtext.ParseJSON(strings.TrimPrefix(value, "\xef\xbb\xbf"))
	if err != nil || !v.IsObject() {
		return v, fmt.Errorf("the value %s is not a JSON object", arrowtext.Quote(value))
	}
	return v, nil
}

// Observe takes records into account for the schema.
func (d *Decoder) Observe(records arrow.RecordBatch) error {
	if d.profiles == nil {
		d.profiles = map[string]*arrowtext.Profile{}
	}
	values := column(records, "value").(*array.Binary)
	for i := range values.Len() {
		v, err := object(values.ValueString(i))
		if values.IsNull(i) || (err != nil && d.SkipInvalid) {
			continue
		} else if err != nil {
			return locate(records, i, err)
		}
		d.Objects++
		for key, member := range v.Members {
			if d.Columns != nil && !slices.Contains(d.Columns, key) {
				continue
			}
			if d.profiles[key] == nil {
				key = strings.Clone(key)
				if len(d.keys) == maxColumns {
					return fmt.Errorf("the values have more than %d different keys; choose some with --columns", maxColumns)
				}
				d.keys, d.profiles[key] = append(d.keys, key), &arrowtext.Profile{}
			}
			d.profiles[key].Add(member, 0)
		}
	}
	return nil
}

// Schema ends the observation. topic is the schema of the records.
func (d *Decoder) Schema(topic *arrow.Schema) (*arrow.Schema, error) {
	names := d.Columns
	if names == nil {
		names = slices.Clone(d.keys)
		for _, f := range d.Declared {
			if d.profiles[f.Name] == nil {
				names = append(names, f.Name)
			}
		}
	}
	if len(names) == 0 {
		return nil, errors.New("there are no JSON objects to infer columns from; name the columns with --schema")
	}
	fields, styles := make([]arrow.Field, len(names)), make([]arrowtext.Style, len(names))
	d.index, d.copied = map[string]int{}, map[int]int{}
	for i, name := range names {
		if slices.Index(names, name) < i {
			return nil, fmt.Errorf("column %q is selected twice", name)
		}
		fields[i], d.index[name] = arrow.Field{Name: name, Nullable: true}, i
		p, declared := d.profiles[name], slices.IndexFunc(d.Declared, func(f arrow.Field) bool { return f.Name == name })
		styles[i].Decimal = '.'
		if p != nil {
			styles[i].DateOrder = p.Style().DateOrder
		}
		switch own, prefixed := strings.CutPrefix(name, "_"); {
		case declared >= 0:
			fields[i] = d.Declared[declared]
		case p != nil && p.AmbiguousDate.Text != "" && styles[i].DateOrder == 0:
			fields[i].Type = arrow.BinaryTypes.String
		case p != nil:
			fields[i].Type = arrowtext.Concrete(p.Type(styles[i]))
		case prefixed && topic.HasField(own):
			d.copied[i] = topic.FieldIndices(own)[0]
			fields[i].Type = topic.Field(d.copied[i]).Type
		default:
			return nil, fmt.Errorf("no value has the key %q; the record's own columns are _key, _timestamp, _partition, _offset and _headers", name)
		}
	}
	schema := arrow.NewSchema(fields, nil)
	d.builder = arrowtext.NewBuilder(schema, styles...)
	return schema, nil
}

// Convert calls emit with the rows of records for as long as it wants more, and reports whether it still does. With an error,
// the rows before the offending record have been emitted.
func (d *Decoder) Convert(records arrow.RecordBatch, emit func(arrow.RecordBatch) (more bool, err error)) (bool, error) {
	values, row := column(records, "value").(*array.Binary), make([]arrowtext.Value, len(d.index))
	for i := range values.Len() {
		clear(row)
		var err error
		if !values.IsNull(i) {
			err = d.split(values.ValueString(i), row)
		} else if len(d.copied) == 0 {
			d.Tombstones++
			continue
		}
		for to, from := range d.copied {
			if source := records.Column(from); !source.IsNull(i) {
				row[to] = arrowtext.Value{Text: string(arrowtext.AppendText(nil, source, i)), Kind: arrowtext.Untyped}
			}
		}
		if err == nil {
			err = d.builder.Append(row)
		}
		if err != nil || d.builder.Size() > 4<<20 {
			if more, err := emit(d.builder.Finish()); err != nil || !more {
				return false, err
			}
		}
		if err != nil && !d.SkipInvalid {
			return false, locate(records, i, err)
		} else if err != nil {
			d.Invalid++
		}
	}
	return emit(d.builder.Finish())
}

func (d *Decoder) split(value string, row []arrowtext.Value) error {
	v, err := object(value)
	if err != nil {
		return err
	}
	for key, member := range v.Members {
		if at, ok := d.index[key]; ok {
			row[at] = member
		} else if d.Columns == nil && member.Kind != arrowtext.Null {
			return fmt.Errorf("the key %s is new; declare it with --schema, or choose keys with --columns", arrowtext.Quote(key))
		}
	}
	return nil
}
