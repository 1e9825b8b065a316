package convert

import (
	"encoding/base64"
	"fmt"
	"math/big"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// spelled returns an array with an item for each byte of the placeholder.
func spelled(item func(b int64) string) string {
	var items []string
	for _, b := range []byte(unavailable) {
		items = append(items, item(int64(b)))
	}
	return "[" + strings.Join(items, ",") + "]"
}

func unscaled(n int64) string {
	bytes := big.NewInt(n).Bytes()
	if bytes[0] >= 0x80 {
		bytes = append([]byte{0}, bytes...)
	}
	return `"` + base64.StdEncoding.EncodeToString(bytes) + `"`
}

func TestAPlaceholderOfAnyTypeKeepsTheStoredValue(t *testing.T) {
	const text = `"` + unavailable + `"`
	array := func(items string) string { return `"type":"array","items":{` + items + `}` }
	integers := spelled(func(b int64) string { return fmt.Sprint(b) })
	for _, c := range []struct{ schema, column, value string }{
		{`"type":"string"`, "string", text},
		{`"type":"bytes"`, "binary", `"` + unavailableBase64 + `"`},
		{`"type":"string"`, "decimal(12, 2)", text},
		{`"type":"string"`, "string", quoted(unavailableHstore)},
		{`"type":"map","keys":{"type":"string"},"values":{"type":"string"}`, "map<string, string>", unavailableHstore},
		{array(`"type":"string"`), "list<string>", `[` + text + `]`},
		{array(`"type":"string"`), "list<string>", `["` + unavailableUUID + `"]`},
		{array(`"type":"bytes"`), "list<binary>", `["` + unavailableBase64 + `"]`},
		{array(`"type":"string","name":"io.debezium.time.ZonedTimestamp"`), "list<timestamp(us, UTC)>", `[` + text + `]`},
		{array(`"type":"int16"`), "list<int16>", integers},
		{array(`"type":"int32"`), "string", integers},
		{array(`"type":"int32","name":"io.debezium.time.Date"`), "list<date>", integers},
		{array(`"type":"int64","name":"io.debezium.time.MicroTimestamp"`), "list<timestamp(ns)>", integers},
		{array(`"type":"float"`), "list<float32>", spelled(func(b int64) string { return fmt.Sprint(b, ".0") })},
		{
			array(`"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"}`), "list<decimal(38, 2)>",
			spelled(func(b int64) string { return unscaled(100 * b) }),
		},
		{
			array(`"type":"struct","name":"io.debezium.data.VariableScaleDecimal","fields":[{"field":"scale","type":"int32"},{"field":"value","type":"bytes"}]`),
			"list<string>", spelled(func(b int64) string { return `{"scale":0,"value":` + unscaled(b) + `}` }),
		},
	} {
		row := `{"id":1,"v":` + c.value + `}`
		rowSchema := `"type":"struct","fields":[{"field":"id","type":"int32"},{"field":"v",` + c.schema + `}]`
		spec := debeziumSpec()
		spec.Schema = declare(t, "id int32, v "+c.column)
		for _, event := range []string{
			row,
			`{"op":"u","after":` + row + `}`,
			`{"schema":{` + rowSchema + `},"payload":` + row + `}`,
			`{"schema":{"type":"struct","fields":[{"field":"after",` + rowSchema + `}]},"payload":{"op":"u","after":` + row + `}}`,
		} {
			_, lines := outcome(t, spec, nil, recordsOf(`{"id":1}`, event))
			require.Equal(t, []string{"[1 (kept)]"}, lines, event)
		}
	}
}

func TestValuesThatOnlyResembleAPlaceholderAreValues(t *testing.T) {
	for _, value := range []string{
		`"` + unavailable + `s"`, `["` + unavailable + `","more"]`, `{"note":"` + unavailable + `"}`,
		spelled(func(b int64) string { return fmt.Sprint(b + 1) }), spelled(func(b int64) string { return fmt.Sprint(2 * b) }),
		spelled(func(int64) string { return "0" }), spelled(func(int64) string { return "null" }),
	} {
		require.False(t, isUnavailableJSON([]byte(value)), value)
	}
}

func TestAPlaceholderInAColumnThatTheTableLacksIsReported(t *testing.T) {
	_, lines := outcome(t, debeziumSpec(), nil, recordsOf(
		`{"id":1}`, `{"op":"c","after":{"id":1,"body":"long"}}`, `{"id":1}`, `{"op":"u","after":{"id":1,"content":"`+unavailable+`"}}`))
	require.Equal(t, []string{"[1 long]", "failure"}, lines)
}

func TestEmptyValuesWithoutASchemaAreNotNull(t *testing.T) {
	columns, lines := outcome(t, debeziumSpec(), nil, recordsOf(
		`{"id":1}`, `{"op":"c","after":{"id":1,"tags":[],"holes":[null],"pairs":{},"later":[]}}`, `{"id":2}`, `{"op":"c","after":{"id":2,"later":[7]}}`))
	require.Equal(t, "id int64 not null, tags list<null>, holes list<null>, pairs string, later list<int64>", columns)
	require.Equal(t, []string{"[1 [] [null] {} []]", "[2 [7]]"}, lines)
}

func TestOnlyAConnectorsEventsAreTakenForDebezium(t *testing.T) {
	const row = `"before":null,"after":{"id":1}`
	for value, want := range map[string]bool{
		`{"op":"c","source":{"connector":"postgresql","ts_ms":1},` + row + `}`:      true,
		`{"op":"c","source":"admin page",` + row + `}`:                              false,
		`{"op":"c","source":{"page":"admin","ts_ms":1},` + row + `}`:                false,
		`{"op":"create","source":{"connector":"postgresql","ts_ms":1},` + row + `}`: false,
		`{"id":1,"__deleted":"yesterday"}`:                                          false,
		`{"id":1,"__deleted":false}`:                                                false,
		`{"_id":1,"__deleted":false}`:                                               true,
	} {
		spec := protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"id"}}}
		is, err := New(spec, nil, 1<<20).IsDebezium(t.Context(), recordsOf("", value))
		require.NoError(t, err)
		require.Equal(t, want, is, value)
	}
	marked := Record{Value: []byte(`{"op":"c","source":{},` + row + `}`), Headers: []batch.RecordHeader{{Key: connectorHeader}}}
	is, err := New(protocol.IngestionSpec{}, nil, 1<<20).IsDebezium(t.Context(), []Record{marked})
	require.NoError(t, err)
	require.True(t, is)
}

func TestAFlattenedRowWithTheMembersOfAnEnvelopeIsARow(t *testing.T) {
	_, lines := outcome(t, debeziumSpec(), nil, recordsOf(`{"id":1}`, `{"id":1,"op":"t","before":"a","after":"b","source":"page"}`))
	require.Equal(t, []string{"[1 t a b page]"}, lines)
}

func TestKeysThatLookLikeTheSameInstantStayApart(t *testing.T) {
	const first, second = `{"id":"2026-01-31T08:00:00Z"}`, `{"id":"2026-01-31T09:00:00+01:00"}`
	_, lines := outcome(t, debeziumSpec(), nil, recordsOf(first, `{"op":"c","after":`+first+`}`, second, `{"op":"c","after":`+second+`}`))
	require.Equal(t, []string{"[2026-01-31T08:00:00Z]", "[2026-01-31T09:00:00+01:00]"}, lines)
}

func TestDocumentsKeepTheirFloatsWhenOneIsNotFinite(t *testing.T) {
	event := func(score string) string { return `{"op":"c","after":` + quoted(`{"_id": 1,"score": `+score+`}`) + `}` }
	for _, first := range []string{"1.5", "2", "NaN"} {
		columns, lines := outcome(t, debeziumSpec(), nil, recordsOf("", event(first), "", event("-Infinity"), "", event(`{"$numberDouble": "NaN"}`)))
		require.Equal(t, "_id string not null, score float64", columns)
		require.Equal(t, []string{"[1 " + first + "]", "[1 -Inf]", "[1 NaN]"}, lines)
	}
}

func FuzzInspectingARowChangesOnlyItsPlaceholders(f *testing.F) {
	f.Add(`{"a":[ ],"b":{"c":[null]},"d":"` + unavailable + `","e\"":[95,95]}`)
	f.Fuzz(func(t *testing.T, row string) {
		changes := &Changes{}
		r := New(debeziumSpec(), nil, 1<<20).newEventReader(make([]Record, 1), changes)
		if inspected := r.inspect(0, []byte(row)); len(changes.Events[0].Lacks) == 0 {
			require.Equal(t, row, string(inspected))
		}
	})
}
