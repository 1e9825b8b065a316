package convert

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// avroSchemas is a registry whose ids count from 1.
type avroSchemas struct {
	schema.Source
	texts []string
}

func (avroSchemas) History(context.Context, string) ([]*schema.Schema, error) { return nil, nil }

func (s avroSchemas) ByID(_ context.Context, id int32) (*schema.Schema, error) {
	if int(id) > len(s.texts) {
		return nil, schema.ErrNotFound
	}
	parsed, err := schema.Parse(schema.Definition{Format: schema.Avro, Text: s.texts[id-1]}, nil)
	if err == nil {
		parsed.ID = id
	}
	return parsed, err
}

// avro encodes integers, which include the branches of unions, and strings.
func avro(id uint32, values ...any) string {
	b := binary.BigEndian.AppendUint32([]byte{0}, id)
	for _, v := range values {
		if text, ok := v.(string); ok {
			b = append(binary.AppendVarint(b, int64(len(text))), text...)
		} else {
			b = binary.AppendVarint(b, int64(v.(int)))
		}
	}
	return string(b)
}

// recordsOf takes keys and values in turn. An empty one is null.
func recordsOf(texts ...string) (records []Record) {
	for pair := range slices.Chunk(texts, 2) {
		r := Record{Offset: int64(len(records))}
		if pair[0] != "" {
			r.Key = []byte(pair[0])
		}
		if pair[1] != "" {
			r.Value = []byte(pair[1])
		}
		records = append(records, r)
	}
	return records
}

// outcome converts records for a new table. It returns the table's columns, and a line for each record.
func outcome(t testing.TB, spec protocol.IngestionSpec, schemas []string, records []Record) (columns string, lines []string) {
	c := New(spec, avroSchemas{texts: schemas}, 1<<30)
	changes, err := c.Decode(t.Context(), records, c.Declared())
	require.NoError(t, err)
	table, options, err := c.NewTable(t.Context(), records, changes)
	if table == nil {
		return fmt.Sprint(err), nil
	}
	fields := table.Fields()
	for i := range fields {
		fields[i].Nullable = !slices.Contains(options.PrimaryKey, fields[i].Name)
	}
	table = arrow.NewSchema(fields, nil)
	c.SetTableOptions(options)
	changes, err = c.Decode(t.Context(), records, table)
	require.NoError(t, err)
	changes.Conform(table, options.PrimaryKey)
	b, err := c.Assemble(t.Context(), records, changes, table, options.PrimaryKey)
	if errors.Is(err, ErrSplit) {
		return "split", nil
	}
	require.NoError(t, err)
	require.True(t, slices.IsSorted(b.Index))
	require.Equal(t, len(records), len(slices.Compact(slices.Clone(b.Index)))+len(b.Failures)+len(changes.Truncates)+int(b.Tombstones), "every record is accounted for")
	lines = make([]string, len(records))
	for row, index := range b.Index {
		var values []string
		for i, column := range b.Rows.Columns() {
			text := column.ValueStr(row)
			if slices.Contains(b.Lacks(index), i) {
				text = "(kept)"
			}
			if text != array.NullValueStr {
				values = append(values, text)
			}
		}
		line := fmt.Sprint(values)
		if b.Deleted != nil && b.Deletes(b.Rows, row, index) {
			line = "delete " + line
		}
		lines[index] = strings.TrimPrefix(lines[index]+", "+line, ", ")
	}
	for _, event := range changes.Truncates {
		lines[event.Index] = "truncate"
	}
	for _, f := range b.Failures {
		lines[f.Index] = "failure"
	}
	return arrowtext.FormatFields(fields), lines
}

func declare(t testing.TB, columns string) protocol.Schema {
	parsed, err := arrowtext.ParseSchema(columns)
	require.NoError(t, err)
	return protocol.Schema{Schema: parsed}
}

func TestTombstonesDeleteByKeysOfAnyEncoding(t *testing.T) {
	spec := protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"id"}}}
	_, lines := outcome(t, spec, []string{`"long"`}, recordsOf(
		"", `{"id":1,"v":"a"}`, "1", "", `{"id":2,"other":0}`, "", avro(1, 3), "", `{"schema":{"type":"int32"},"payload":4}`, "",
		"x", "", "", "", "", `{"v":"no key"}`, "", "5", "", `{"id":6}`))
	require.Equal(t, []string{"[1 a]", "delete [1]", "delete [2]", "delete [3]", "delete [4]", "failure", "failure", "failure", "failure", "[6]"}, lines)

	_, lines = outcome(t, spec, nil, recordsOf("", `{"id":"a"}`, "a b", "", `"quoted"`, "", "007", "", "null", ""))
	require.Equal(t, []string{"[a]", "delete [a b]", "delete [quoted]", "delete [007]", "delete [null]"}, lines)
}

func TestConnectSchemasGiveLogicalTypes(t *testing.T) {
	const wrapper = `{"schema":{"type":"struct","fields":[
		{"field":"d","type":"int32","name":"io.debezium.time.Date"},
		{"field":"z","type":"array","items":{"type":"string","name":"io.debezium.time.ZonedTimestamp"}},
		{"field":"p","type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2","connect.decimal.precision":"4"}},
		{"field":"v","type":"struct","name":"io.debezium.data.VariableScaleDecimal","fields":[{"field":"scale","type":"int32"},{"field":"value","type":"bytes"}]}
		]},"payload":%s}`
	columns, lines := outcome(t, protocol.IngestionSpec{}, nil, recordsOf(
		"", fmt.Sprintf(wrapper, `{"d":-1,"p":"/4U=","v":{"scale":3,"value":"+w=="}}`),
		"", fmt.Sprintf(wrapper, `{"z":["yesterday"]}`),
		"", fmt.Sprintf(wrapper, `{"p":"f/8="}`),
		"", fmt.Sprintf(wrapper, `{"d":0,"z":[]}`)))
	require.Equal(t, arrowtext.FormatFields(declare(t, "d date, z list<timestamp(us, UTC)>, p decimal(4, 2), v string").Fields()), columns)
	require.Equal(t, []string{"[1969-12-31 -1.23 -0.005]", "failure", "failure", "[1970-01-01 []]"}, lines)
}

func TestDebeziumEventsInAvro(t *testing.T) {
	schemas := []string{
		`{"type":"record","name":"Envelope","fields":[
			{"name":"before","type":["null",{"type":"record","name":"Value","fields":[{"name":"id","type":"int"},
				{"name":"day","type":["null",{"type":"int","connect.name":"io.debezium.time.Date"}]},{"name":"body","type":["null","string"]}]}]},
			{"name":"after","type":["null","Value"]},
			{"name":"source","type":{"type":"record","name":"Source","fields":[{"name":"connector","type":"string"},{"name":"ts_ms","type":"long"}]}},{"name":"op","type":"string"}]}`,
		`{"type":"record","name":"Key","fields":[{"name":"id","type":"int"}]}`,
	}
	records := recordsOf(
		avro(2, 1), avro(1, 0, 1, 1, 1, 365, 1, "long", "pg", 1, "r"),
		avro(2, 1), avro(1, 0, 1, 1, 0, 1, unavailable, "pg", 1, "u"),
		avro(2, 1), avro(1, 1, 1, 0, 0, 0, "pg", 1, "d"),
		avro(2, 1), "",
		"", avro(1, 0, 0, "pg", 1, "t"),
		avro(2, 2), avro(1, 0, 0, "pg", 1, "c"))
	is, err := New(protocol.IngestionSpec{}, avroSchemas{texts: schemas}, 1<<20).IsDebezium(t.Context(), records)
	require.NoError(t, err)
	require.True(t, is)
	columns, lines := outcome(t, protocol.IngestionSpec{Format: protocol.FormatDebezium}, schemas, records)
	require.Equal(t, "id int32 not null, day date, body string", columns)
	require.Equal(t, []string{"[1 1971-01-01 long]", "[1 (kept)]", "delete [1]", "delete [1]", "truncate", "failure"}, lines)
}

func TestDebeziumEventsWithoutASchemaTakeTheTablesTypes(t *testing.T) {
	spec := protocol.IngestionSpec{Format: protocol.FormatDebezium, Schema: declare(t, "day date, price decimal(9, 2)")}
	_, lines := outcome(t, spec, nil, recordsOf(
		`{"id":1}`, `{"op":"c","after":{"id":1,"day":365,"price":"/4U="}}`,
		`{"id":2}`, `{"op":"c","after":{"id":2,"day":"2026-01-31","price":"12.5"}}`,
		`{"id":3}`, `{"op":"d","before":null}`,
		`{"id":4}`, `{"op":"","after":{"id":4}}`))
	require.Equal(t, []string{"[1971-01-01 -1.23 1]", "[2026-01-31 12.5 2]", "delete [3]", "failure"}, lines)
}

func TestIgnoreExtraLeavesOutNestedFieldsToo(t *testing.T) {
	spec := protocol.IngestionSpec{IgnoreExtra: true, Schema: declare(t, "a list<struct<b int64>>"), Include: []string{"offset"}}
	_, lines := outcome(t, spec, nil, recordsOf("", `{"a":[{"b":1,"c":2}],"d":3}`, "", `{"d":4}`))
	require.Equal(t, []string{`[[{"b":1}] 0]`, "[1]"}, lines)
}

func TestATableGrowsByAddingAndWideningButKeepsItsKey(t *testing.T) {
	input := declare(t, "id int64, n int64, small int8, s struct<x float64, y string>, added bool").Schema
	part := Part{Rows: array.NewRecordBatch(input, nil, 0)}
	table := declare(t, "id int32, n int32, small int64, s struct<x float32>").Schema
	c := New(protocol.IngestionSpec{}, nil, 1<<20)
	growth := c.Grow(table, protocol.Options{PrimaryKey: []string{"id"}}, part)
	require.Equal(t, "n int64, s struct<x float64, y string>", arrowtext.FormatFields(growth.Widen.Fields()))
	require.Equal(t, "added bool", arrowtext.FormatFields(growth.Add.Fields()))
	require.Nil(t, c.Grow(input, protocol.Options{}, part))
}

func FuzzMembersAgreeWithEncodingJSON(f *testing.F) {
	f.Add(` { "a" : [1, {"b":"}\""}], "c":-1.5e3 ,"d":{}} `)
	f.Fuzz(func(t *testing.T, text string) {
		got := map[string]json.RawMessage{}
		complete := members([]byte(text), func(name, value []byte) bool {
			var unquoted string
			_ = json.Unmarshal([]byte(`"`+string(name)+`"`), &unquoted)
			got[unquoted] = value
			return true
		})
		var want map[string]json.RawMessage
		if json.Unmarshal([]byte(text), &want) == nil && want != nil {
			require.True(t, complete)
			require.Equal(t, want, got)
		}
	})
}

func FuzzEveryRecordIsAccountedFor(f *testing.F) {
	f.Add(`{"id":1}`, `{"schema":{"type":"struct","fields":[{"field":"after","type":"struct","fields":[{"field":"id","type":"int32"},`+
		`{"field":"m","type":"map","keys":{"type":"string"},"values":{"type":"bytes","name":"org.apache.kafka.connect.data.Decimal"}}]}]},`+
		`"payload":{"op":"u","after":{"id":1,"m":{"k":"AQ=="}}}}`)
	f.Fuzz(func(t *testing.T, key, value string) {
		outcome(t, protocol.IngestionSpec{Format: protocol.FormatDebezium}, nil, recordsOf(`{"id":0}`, `{"op":"c","after":{"id":0}}`, key, value, key, ""))
		outcome(t, protocol.IngestionSpec{Include: []string{"key"}}, nil, recordsOf(key, value, key, ""))
	})
}
