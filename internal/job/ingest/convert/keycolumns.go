package convert

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func checkKeyColumns(spec protocol.IngestionSpec) error {
	if len(spec.KeyColumns) > 0 && spec.Format == protocol.FormatDebezium {
		return errors.New("the rows of Debezium's events have their key's columns already")
	}
	for i, name := range spec.KeyColumns {
		switch {
		case name == "":
			return errors.New("a key column needs a name")
		case slices.Contains(spec.KeyColumns[:i], name):
			return fmt.Errorf("the key column %.100q is named twice", name)
		case slices.Contains(addedColumns(spec), name), name == rawColumn && spec.Format == protocol.FormatRaw:
			return fmt.Errorf("the column %.100q cannot come from the key, because it has another part of the record", name)
		}
	}
	return nil
}

// addKeyColumns gives decoded rows the columns that the definition takes from their records' keys. table may be nil.
func (c *Converter) addKeyColumns(ctx context.Context, records []Record, table *arrow.Schema, changes *Changes) error {
	if len(c.spec.KeyColumns) == 0 {
		return nil
	}
	var joined []Part
	for _, values := range changes.Rows {
		keys, err := c.readKeyColumns(ctx, records, slices.Compact(slices.Clone(values.Index)), table)
		if err != nil {
			return err
		}
		for _, f := range keys.Failures {
			changes.Failures = append(changes.Failures, Failure{f.Index, fmt.Errorf("the key must give the key columns: %w", f.Err)})
		}
		for _, part := range keys.Rows {
			rows, failures, err := c.join(values, part)
			if err != nil {
				return err
			}
			changes.Failures = append(changes.Failures, failures...)
			if len(rows.Index) > 0 {
				joined = append(joined, rows)
			}
		}
	}
	changes.Rows = joined
	return nil
}

// readKeyColumns decodes keys. Unless the table says otherwise, plain text is a string, since "42" may be followed by "A7".
func (c *Converter) readKeyColumns(ctx context.Context, records []Record, index []int32, table *arrow.Schema) (*Changes, error) {
	names := c.spec.KeyColumns
	var known []arrow.Field
	if table != nil {
		known = slices.DeleteFunc(table.Fields(), func(f arrow.Field) bool { return !slices.Contains(names, f.Name) })
	}
	if len(names) > 1 || len(known) == 1 {
		return c.readKeys(ctx, records, index, known)
	}
	var texts, others []int32
	for _, at := range index {
		if isBareText(decode.Record{Data: records[at].Key, Headers: records[at].Headers}) {
			texts = append(texts, at)
		} else {
			others = append(others, at)
		}
	}
	keys, err := c.readKeys(ctx, records, others, nil)
	if err != nil {
		return nil, err
	}
	plain, err := c.readKeys(ctx, records, texts, []arrow.Field{{Name: names[0], Type: arrow.BinaryTypes.String}})
	if err != nil {
		return nil, err
	}
	keys.Rows = append(keys.Rows, plain.Rows...)
	keys.Failures = append(keys.Failures, plain.Failures...)
	return keys, nil
}

// keyColumn returns the values of a key column, or nil. A key whose schema is a plain type is decoded as the column "key".
func (c *Converter) keyColumn(keys arrow.RecordBatch, name string) arrow.Array {
	if len(c.spec.KeyColumns) == 1 && keys.NumCols() == 1 && keys.ColumnName(0) == "key" {
		return keys.Column(0)
	}
	return column(keys, name)
}

// join returns the rows of values whose records are among keys, with the key columns in front.
func (c *Converter) join(values, keys Part) (joined Part, failures []Failure, err error) {
	keyAt := make(map[int32]int32, len(keys.Index))
	for at, index := range keys.Index {
		keyAt[index] = int32(at)
	}
	// A record can have several rows, and fails as a whole.
	for at, index := range values.Index {
		key, found := keyAt[index]
		if !found {
			continue
		}
		if err := c.checkKeyValues(values.Rows, at, keys.Rows, int(key)); err != nil {
			failures = append(failures, Failure{index, err})
			delete(keyAt, index)
		}
	}
	var valueRows, keyRows []int32
	for at, index := range values.Index {
		if key, found := keyAt[index]; found {
			valueRows = append(valueRows, int32(at))
			keyRows = append(keyRows, key)
		}
	}
	if len(valueRows) == 0 {
		return Part{}, failures, nil
	}
	joined = values
	if len(valueRows) < len(values.Index) {
		joined, err = values.take(valueRows)
		if err != nil {
			return Part{}, nil, err
		}
	}
	keyValues, err := arrowcast.Take(keys.Rows, keyRows)
	if err != nil {
		return Part{}, nil, err
	}
	var fields []arrow.Field
	var columns []arrow.Array
	for _, name := range c.spec.KeyColumns {
		values := c.keyColumn(keyValues, name)
		fields = append(fields, arrow.Field{Name: name, Type: values.DataType(), Nullable: true})
		columns = append(columns, values)
	}
	for i, f := range joined.Rows.Schema().Fields() {
		if !slices.Contains(c.spec.KeyColumns, f.Name) {
			fields = append(fields, f)
			columns = append(columns, joined.Rows.Column(i))
		}
	}
	joined.Rows = array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, int64(len(valueRows)))
	return joined, failures, nil
}

// checkKeyValues refuses a key that lacks a column, and a value whose own field of that name would be lost.
func (c *Converter) checkKeyValues(values arrow.RecordBatch, row int, keys arrow.RecordBatch, keyRow int) error {
	for _, name := range c.spec.KeyColumns {
		fromKey := c.keyColumn(keys, name)
		if fromKey == nil || !hasValue(fromKey, keyRow) {
			return fmt.Errorf("the key has no value for the key column %q", name)
		}
		if own := column(values, name); own != nil && hasValue(own, row) && own.ValueStr(row) != fromKey.ValueStr(keyRow) {
			return fmt.Errorf("the key has %.100q for the key column %q, but the value has %.100q", fromKey.ValueStr(keyRow), name, own.ValueStr(row))
		}
	}
	return nil
}

// hasValue also knows arrays of the type null, which have no bitmap.
func hasValue(values arrow.Array, row int) bool {
	return values.DataType().ID() != arrow.NULL && values.IsValid(row)
}
