package convert

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

var errNoKey = errors.New("the record has no key")

// readKeys decodes the keys of some records into columns. A key that is no object stands for the only one of them.
func (c *Converter) readKeys(ctx context.Context, records []Record, index []int32, columns []arrow.Field) (*Changes, error) {
	c.keys.decoder.Expect(c.asWritten(slices.Clone(columns)))
	c.keys.decoder.SetDestination(c.destination(c.spec.Topic+"-key", columns))
	var all groups
	for _, at := range index {
		key := decode.Record{Headers: records[at].Headers}
		var schema []byte
		schema, key.Data = unwrap(records[at].Key)
		if schema == nil && len(columns) == 1 && isBareText(key) {
			key.Data = asObject(columns[0], key.Data)
		} else if schema == nil && !c.debezium() {
			key.Data = renameJSON(c.reshaping.renamed, key.Data, 0)
		}
		if c.debezium() && len(columns) == 1 && columns[0].Name == documentIDField {
			id, err := c.documentID(ctx, records[at])
			if err != nil {
				return nil, err
			}
			if id != nil {
				schema = nil
				key = decode.Record{Data: fmt.Appendf(nil, `{%q:%s}`, documentIDField, id)}
			}
		}
		all.add(at, key, schema, "")
	}
	keys := &Changes{types: c.logicalTypes(arrow.NewSchema(columns, nil))}
	allowance := c.maxBytes
	for _, g := range all.all {
		result, err := c.keys.read(ctx, g, &allowance)
		if err != nil {
			return nil, err
		}
		keys.Failures = slices.Concat(keys.Failures, result.failures, Part{Index: result.nulls}.Fail(errNoKey))
		for _, part := range result.parts {
			if len(c.reshaping.renamed) > 0 && !c.debezium() {
				part.Rows = asRows(renameFields(c.reshaping.renamed, asStruct(part.Rows)))
			}
			keys.add(part, false)
		}
	}
	for i, part := range keys.Rows {
		if len(columns) == 1 && part.Rows.NumCols() == 1 && part.Rows.ColumnName(0) == "key" {
			renamed := arrow.Field{Name: columns[0].Name, Type: part.Rows.Column(0).DataType(), Nullable: true}
			keys.Rows[i].Rows = array.NewRecordBatch(arrow.NewSchema([]arrow.Field{renamed}, nil), part.Rows.Columns(), part.Rows.NumRows())
		}
	}
	return keys, nil
}

// isBareText reports whether a key is text that is no JSON object and has no schema id.
func isBareText(key decode.Record) bool {
	for _, h := range key.Headers {
		if h.Key == "__key_schema_id" {
			return false
		}
	}
	framed := len(key.Data) > 0 && key.Data[0] <= 1
	return key.Data != nil && !framed && utf8.Valid(key.Data) && (!isObject(key.Data) || !json.Valid(key.Data))
}

// asObject makes a key the value of a column. Text that is JSON is read as such, unless a string would lose a character.
func asObject(column arrow.Field, key []byte) []byte {
	value := json.RawMessage(key)
	if !json.Valid(key) || (column.Type.ID() == arrow.STRING && key[0] != '"') {
		value, _ = json.Marshal(string(key)) // valid UTF-8
	}
	object, _ := json.Marshal(map[string]json.RawMessage{column.Name: value}) // valid JSON
	return object
}

// keyNames returns the primary key that the first of some Debezium events gives.
func (c *Converter) keyNames(ctx context.Context, records []Record, changes *Changes) ([]string, error) {
	if changes.hasDocuments {
		return []string{documentIDField}, nil
	}
	first := changes.Rows[0]
	at := first.Index[0]
	keys, err := c.readKeys(ctx, records, []int32{at}, nil)
	if err != nil {
		return nil, err
	}
	if len(keys.Failures) > 0 {
		return nil, fmt.Errorf("cannot take the primary key from partition %d, offset %d: %w; name its columns with --primary-key",
			records[at].Partition, records[at].Offset, keys.Failures[0].Err)
	}
	names := arrowcast.Names(keys.Rows[0].Rows.Schema())
	if id := []string{documentIDField}; isDocumentKey(names, id) && first.Rows.Schema().HasField(documentIDField) {
		// A flattened MongoDB event, unless the key is a column of its own.
		if own := column(first.Rows, documentKeyField); own == nil || own.ValueStr(0) != keys.Rows[0].Rows.Column(0).ValueStr(0) {
			return id, nil
		}
	}
	return names, nil
}
