package convert

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The values in this file are those that Debezium 3.6 and 3.7 sent for real databases.

func debeziumSpec(primaryKey ...string) protocol.IngestionSpec {
	return protocol.IngestionSpec{Format: protocol.FormatDebezium, Options: protocol.Options{PrimaryKey: primaryKey}}
}

// storedValues converts values of the column v, each in a call of its own. It has a Connect schema unless that is empty, and a
// declared type unless that is. A date or time is returned as its count.
func storedValues(t *testing.T, schema, declared string, values ...string) (texts []string) {
	c := New(debeziumSpec(), nil, 1<<20)
	var table *arrow.Schema
	if declared != "" {
		table = declare(t, "v "+declared).Schema
	}
	for _, value := range values {
		event := `{"op":"c","after":{"v":` + value + `}}`
		if schema != "" {
			event = `{"schema":{"type":"struct","fields":[{"field":"after","type":"struct","fields":[{"field":"v",` + schema + `}]}]},"payload":` + event + `}`
		}
		changes, err := c.Decode(t.Context(), recordsOf("", event), table)
		require.NoError(t, err)
		if len(changes.Failures) > 0 {
			texts = append(texts, "failure")
			continue
		}
		column := changes.Rows[0].Rows.Column(0)
		if isTemporal(column.DataType()) {
			count := arrow.DataType(arrow.PrimitiveTypes.Int64)
			if column.DataType().(arrow.FixedWidthDataType).BitWidth() == 32 {
				count = arrow.PrimitiveTypes.Int32
			}
			column = array.MakeFromData(relabel(column.Data(), count))
		}
		texts = append(texts, string(arrowtext.AppendText(nil, column, 0)))
	}
	return texts
}

func TestDatesAndTimesAreExactOrReported(t *testing.T) {
	named := func(kind, name string) string {
		return fmt.Sprintf(`"type":%q,"name":"io.debezium.time.%s"`, kind, name)
	}
	most := strconv.Itoa(math.MaxInt64)
	for _, c := range []struct{ schema, declared, values, want string }{
		{named("int32", "Date"), "", "2145042905 2146033979 -2147472692 -2147472691", "2145042905 2147483647 2147483647 -2147483647"},
		{"", "date", `2146033979 "infinity" "-4712-01-01Z" "+5874897-12-31Z" "123" "" 1.5 4000000000`, "2147483647 2147483647 -2440550 2145042905 failure failure failure failure"},
		{named("int64", "MicroTimestamp"), "", "9223372036825200000 -9223372036854775808 9223372036825200", most + " -" + most + " 9223372036825200"},
		{named("int64", "Timestamp"), "", "9223372036825200 -9223372036832400000", most + " -" + most},
		{named("int64", "MicroTimestamp"), "timestamp not null", "9223372036825200000", "9223372036825200000"},
		{named("string", "ZonedTimestamp"), "", `"-0043-03-15T12:00:00.000000Z" "+20000-01-01T00:00:00.000000Z" "+294276-12-31T23:59:59.000000Z" "-infinity" "NA"`,
			"-63517780800000000 568971820800000000 failure -" + most + " failure"},
		{named("string", "ZonedTimestamp"), "string", `"+294276-12-31T23:59:59.000000Z"`, "+294276-12-31T23:59:59.000000Z"},
		{named("string", "ZonedTimestamp"), "timestamp(ns, UTC)", `"1970-01-01T00:00:00.0000001Z"`, "100"},
		{named("string", "IsoTimestamp"), "timestamp", `"1969-12-31T23:59:59.999999Z" "+292278994-08-16T23:00:00Z"`, "-1 " + most},
		{named("string", "IsoTime"), "time", `"23:59:59.999999Z"`, "86399999999"},
		{named("int64", "MicroTime"), "", "86399999999 86400000000 3020399000000 -1500000", "86399999999 failure failure failure"},
		{named("int64", "MicroTime"), "duration(us)", "3020399000000 -1500000", "3020399000000 -1500000"},
		{named("int32", "Time"), "duration(ms)", "86400000", "86400000"},
		{"", "time(ms)", "86399999 86400000", "86399999 failure"},
		{"", "list<date>", "[20484,null]", `["2026-01-31",null]`},
		{"", "list<date>", "[2146033979]", `["infinity"]`},
		{"", "list<timestamp(ms)>", "[-9223372036832400000]", `["-infinity"]`},
	} {
		require.Equal(t, strings.Fields(c.want), storedValues(t, c.schema, c.declared, strings.Fields(c.values)...), c)
	}
}

func TestNumbersAreExactOrReported(t *testing.T) {
	const decimal = `"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2","connect.decimal.precision":"%d"}`
	const unsigned = `"type":"int64","parameters":{"__debezium.source.column.type":"BIGINT UNSIGNED"}`
	for _, c := range []struct{ schema, declared, values, want string }{
		{fmt.Sprintf(decimal, 12), "", `"1250" 1250 -1.25E+3 0.001 1e11 "" true`, "-26587.00 1250.00 -1250.00 failure failure failure failure"},
		{fmt.Sprintf(decimal, 50), "", `"AehI" 12.50`, "1250.00 12.50"},
		// A string that can be digits or base64 has the form of the one before it.
		{"", "decimal(12, 2)", `1250 "1250" "AehI" "1250" "NAN" "1250"`, "1250.00 failure 1250.00 -26587.00 failure -26587.00"},
		{"", "decimal(12, 2)", `"12.5" "1250" "-1250" "0.001"`, "12.50 1250.00 -1250.00 failure"},
		{"", "decimal(20, 0)", `"Bw==" "1250" "7" "1250"`, "7 failure 7 1250"},
		{"", "decimal(38, 9)", `{"scale":9,"value":"/w=="} {"value":"/w=="} "Infinity" "NaN" 1.0E17`, "-0.000000001 failure failure failure 100000000000000000.000000000"},
		{`"type":"string"`, "decimal(12, 2)", `"1250" "-0.50" "NAN"`, "1250.00 -0.50 failure"},
		{unsigned, "", "1 -1", "1 18446744073709551615"},
		{`"type":"int64"`, "uint64", "-1", "18446744073709551615"},
		{"", "uint64", `-1 18446744073709551615 "x"`, "18446744073709551615 18446744073709551615 failure"},
	} {
		require.Equal(t, strings.Fields(c.want), storedValues(t, c.schema, c.declared, strings.Fields(c.values)...), c)
	}
}

func TestEventsWithAnotherKeyThanTheTablesAreReported(t *testing.T) {
	_, lines := outcome(t, debeziumSpec(), nil, recordsOf(
		`{"id":1}`, `{"op":"c","after":{"id":1,"shop":"north"}}`,
		`{"shop":"south","id":1}`, `{"op":"c","after":{"id":1,"shop":"south"}}`,
		`{"shop":"south","id":1}`, `{"op":"d","before":{"id":1,"shop":"south"}}`,
		`{"shop":"south","id":1}`, "",
		`{"shop":"north"}`, `{"op":"u","after":{"id":2,"shop":"north"}}`,
		"", `{"op":"u","before":{"id":1,"shop":"north"},"after":{"id":2,"shop":"north"}}`,
		"", `{"op":"u","before":{"id":1,"shop":"north"},"after":{"id":1,"shop":"east"}}`))
	require.Equal(t, []string{"[1 north]", "failure", "failure", "failure", "failure", "[2 north], delete [1]", "[1 east]"}, lines)

	const typed = `{"schema":{"type":"struct","fields":[{"field":%q,"type":"int32"}]},"payload":{%[1]q:1}}`
	_, lines = outcome(t, debeziumSpec(), nil, recordsOf(
		fmt.Sprintf(typed, "id"), `{"id":1}`, fmt.Sprintf(typed, "id"), `{"id":1}`, fmt.Sprintf(typed, "no"), `{"id":1}`, `{"id":1}`, `{"id":1}`))
	require.Equal(t, []string{"[1]", "[1]", "failure", "[1]"}, lines)

	schemas := []string{
		`{"type":"record","name":"Value","fields":[{"name":"id","type":"int"},{"name":"shop","type":"string"}]}`,
		`{"type":"record","name":"Key","fields":[{"name":"id","type":"int"}]}`,
	}
	_, lines = outcome(t, debeziumSpec(), schemas, recordsOf(avro(2, 1), avro(1, 1, "north"), avro(1, 1, "south"), avro(1, 1, "south"), avro(2, 2), avro(1, 2, "west")))
	require.Equal(t, []string{"[1 north]", "failure", "[2 west]"}, lines)
}

func TestANamedKeyLeavesNoRowBehindInSilence(t *testing.T) {
	_, lines := outcome(t, debeziumSpec("mail"), nil, recordsOf(
		`{"id":1}`, `{"op":"c","after":{"id":1,"mail":"a"}}`,
		`{"id":1}`, `{"op":"u","before":{"id":1,"mail":"a"},"after":{"id":1,"mail":"b"}}`,
		`{"id":1}`, `{"op":"d","before":{"id":1,"mail":""}}`,
		`{"id":1}`, `{"op":"d","before":null}`,
		`{"id":1}`, `{"op":"d","before":{"id":1,"mail":"a"}}`))
	require.Equal(t, []string{"[1 a]", "[1 b], delete [a]", "failure", "failure", "delete [a]"}, lines)

	// Among flattened events the tombstone is the delete.
	_, lines = outcome(t, debeziumSpec("mail"), nil, recordsOf(`{"id":1}`, `{"id":1,"mail":"a"}`, `{"id":1}`, ""))
	require.Equal(t, []string{"[1 a]", "failure"}, lines)
}

func TestALargeValueThatAChangeOfKeyLosesIsReported(t *testing.T) {
	records := recordsOf(`{"id":4}`, `{"op":"c","after":{"id":4,"body":"three"}}`, `{"id":6}`, `{"op":"c","after":{"id":6,"body":"`+unavailable+`"}}`)
	for i := range records {
		records[i].Headers = []batch.RecordHeader{{Key: oldKeyHeader}}
	}
	_, lines := outcome(t, debeziumSpec(), nil, records)
	require.Equal(t, []string{"[4 three]", "failure"}, lines)
}

func TestADeleteNeedsOnlyItsKeyToFit(t *testing.T) {
	spec := debeziumSpec()
	spec.Schema = declare(t, "id int32, clock time")
	_, lines := outcome(t, spec, nil, recordsOf(`{"id":1}`, `{"op":"c","after":{"id":1}}`, `{"id":1}`, `{"op":"d","before":{"id":1,"clock":-1}}`))
	require.Equal(t, []string{"[1]", "delete [1]"}, lines)
}

func TestFlattenedEventsInEachDeleteMode(t *testing.T) {
	columns, lines := outcome(t, debeziumSpec(), nil, recordsOf(
		`{"id":1}`, `{"id":1,"op":"add","body":"long"}`,
		`{"id":1}`, `{"id":1,"op":"set","body":"`+unavailable+`","__deleted":"false"}`,
		`{"id":2}`, `{"id":2,"op":"","body":null,"__deleted":"true"}`,
		"", `{"id":3,"__deleted":"true"}`,
		`{"id":4}`, "null",
		`{"id":5}`, `{"schema":{"type":"struct","fields":[]},"payload":null}`,
		`{"id":6}`, ""))
	require.Equal(t, "id int64 not null, op string, body string", columns)
	require.Equal(t, []string{"[1 add long]", "[1 set (kept)]", "delete [2]", "delete [3]", "delete [4]", "delete [5]", "delete [6]"}, lines)

	columns, lines = outcome(t, debeziumSpec(), nil, recordsOf(`{"id":1}`, `{"_id":1,"id":7,"__deleted":false}`, `{"id":1}`, `{"__deleted":true}`))
	require.Equal(t, "_id int64 not null, id int64", columns)
	require.Equal(t, []string{"[1 7]", "delete [1]"}, lines)
}

func TestFlattenedEventsAreDetectedOnlyWithAPrimaryKey(t *testing.T) {
	detected := func(record Record, primaryKey ...string) bool {
		spec := protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: primaryKey}}
		is, err := New(spec, nil, 1<<20).IsDebezium(t.Context(), []Record{record})
		require.NoError(t, err)
		return is
	}
	rewritten := Record{Value: []byte(`{"id":1,"__deleted":"false"}`)}
	require.True(t, detected(rewritten, "id"))
	require.False(t, detected(rewritten))
	require.True(t, detected(Record{Value: []byte(`{"id":1}`), Headers: []batch.RecordHeader{{Key: connectorHeader}}}, "id"))
	require.False(t, detected(Record{Value: []byte(`{"id":1}`)}, "id"))
}

func quoted(text string) string {
	encoded, _ := json.Marshal(text)
	return string(encoded)
}

func TestMongoDBDocumentsAreRows(t *testing.T) {
	const document = `{"_id": {"$numberLong": "1"},"at": {"$date": -315619199999}}`
	columns, lines := outcome(t, debeziumSpec(), nil, recordsOf(
		`{"id":"1"}`, `{"op":"c","after":`+quoted(document)+`}`,
		`{"id":"1"}`, `{"op":"u","before":null,"after":null}`,
		`{"id":"1"}`, `{"op":"d","before":null,"after":null}`,
		`{"id":"1"}`, `{"op":"d","before":`+quoted(document)+`}`,
		`{"id":"1"}`, ""))
	require.Equal(t, "_id string not null, at timestamp(us, UTC)", columns)
	require.Equal(t, []string{"[1 1960-01-01T00:00:00.001Z]", "failure", "delete [1]", "delete [1]", "delete [1]"}, lines)

	schemas := []string{
		`{"type":"record","name":"Envelope","fields":[{"name":"before","type":["null","string"]},{"name":"after","type":["null","string"]},{"name":"op","type":"string"}]}`,
		`{"type":"record","name":"Key","fields":[{"name":"id","type":"string"}]}`,
	}
	_, lines = outcome(t, debeziumSpec(), schemas, recordsOf(avro(2, `"oar"`), avro(1, 0, 1, `{"_id": "oar","n": 4}`, "c"), avro(2, `"oar"`), avro(1, 0, 0, "d")))
	require.Equal(t, []string{"[oar 4]", "delete [oar]"}, lines)
}

func TestDocumentsOfAnyShapeFit(t *testing.T) {
	c := New(debeziumSpec(), nil, 1<<20)
	event := func(document string) []Record { return recordsOf("", `{"op":"c","after":`+quoted(document)+`}`) }
	first := event(`{"_id": "2026-01-31","n": 1}`)
	changes, err := c.Decode(t.Context(), first, nil)
	require.NoError(t, err)
	table, options, err := c.NewTable(t.Context(), first, changes)
	require.NoError(t, err)
	require.Equal(t, "_id string, n int64", arrowtext.FormatFields(table.Fields()))
	for document, want := range map[string]string{`{"_id": 2,"n": 0.5}`: "n float64", `{"_id": 2,"n": "many"}`: "_rest string"} {
		changes, err := c.Decode(t.Context(), event(document), table)
		require.NoError(t, err)
		require.Empty(t, changes.Failures)
		growth := c.Grow(table, options, changes.Rows[0])
		require.Equal(t, want, arrowtext.FormatFields(cmp.Or(growth.Widen.Schema, growth.Add.Schema).Fields()))
	}
}

func TestAKeyThatBecomesTextMergesNoRows(t *testing.T) {
	spec := debeziumSpec()
	spec.Schema = declare(t, "id int64")
	_, lines := outcome(t, spec, nil, recordsOf(
		`{"id":7}`, `{"op":"c","after":{"id":7}}`,
		`{"id":"007"}`, `{"op":"c","after":{"id":"007"}}`,
		`{"id":"7.0"}`, `{"op":"d","before":{"id":"7.0"}}`,
		`{"id":"+7"}`, ""))
	require.Equal(t, []string{"[7]", "failure", "failure", "failure"}, lines)
}

func TestDifferentDocumentIDsAreDifferentKeys(t *testing.T) {
	const hex = "65b9f2c0a1b2c3d4e5f60718"
	for id, want := range map[string]string{
		`{"$oid": "` + hex + `"}`: hex, `"` + hex + `"`: `"` + hex + `"`, `1`: `1`, `"1"`: `"1"`, `"\"1\""`: `"\"1\""`, `"oar"`: "oar",
		`{"shop": "north","n": 1}`: `{"shop":"north","n":1}`, `{"$oid": "x"}`: `{"$oid":"x"}`,
	} {
		require.JSONEq(t, quoted(want), string(idText(id)), id)
	}
}

func TestExtendedJSONBecomesPlain(t *testing.T) {
	for extended, want := range map[string]string{
		`[NaN, {"$numberDouble": "-Infinity"},{"$numberDouble": "1.0"},{"$numberInt": "1"}, [], {}]`: `["NaN","-Infinity",1.0,1,[],{}]`,
		`{"n": {"$numberLong": "9223372036854775807"},"d": {"$numberDecimal": "1.10"}}`:              `{"n":9223372036854775807,"d":"1.10"}`,
		`[{"$date": {"$numberLong": "-1"}},{"$date": "2026-01-31T00:00:00Z"}]`:                       `["1969-12-31T23:59:59.999Z","2026-01-31T00:00:00Z"]`,
		`[{"$binary": "AP8=","$type": "00"},{"$binary": "AP8=","$type": "80"}]`:                      `["AP8=",{"$binary":"AP8=","$type":"80"}]`,
		`{"$binary": {"base64": "AAAAAAAAAAAAAAAAAAAAAQ==","subType": "04"}}`:                        `"00000000-0000-0000-0000-000000000001"`,
		`[{"$regex": "^a","$options": "i"},{"$oid": 1},{"$date": 1,"more": 2}]`:                      `[{"$regex":"^a","$options":"i"},{"$oid":1},{"$date":1,"more":2}]`,
	} {
		plain, err := appendPlain(nil, []byte(extended), 0)
		require.NoError(t, err)
		require.Equal(t, want, string(plain))
	}
}

func FuzzDocumentsWithoutTypesStayAsTheyAre(f *testing.F) {
	f.Add(`{"a": [1, {"b": "]\""}, []],"c": {"$date": 5}}`)
	f.Fuzz(func(t *testing.T, document string) {
		row, err := documentRow([]byte(document), []byte(`"id"`))
		var want, got map[string]any
		if json.Unmarshal([]byte(document), &want) != nil || want == nil || strings.Count(document, "[")+strings.Count(document, "{") > maxDocumentDepth {
			return
		}
		require.NoError(t, err)
		require.True(t, json.Valid(row), "%s", row)
		if !strings.ContainsAny(document, `$\`) {
			want[documentIDField] = "id"
			require.NoError(t, json.Unmarshal(row, &got))
			require.Equal(t, want, got)
		}
	})
}
