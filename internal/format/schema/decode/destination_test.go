package decode_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

// arrival is a value of one version, and what it becomes for a table.
type arrival struct {
	hasFixedColumns bool
	versions        []string
	id              int32
	value           string
	table           string // empty if there is none
	columns         string
	row             string
	keepsUnits      bool
	isCut           bool
}

func checkArrivals(t *testing.T, format schema.Format, whole func(string) string, arrivals []arrival) {
	for _, a := range arrivals {
		var texts []string
		for _, version := range a.versions {
			texts = append(texts, whole(version))
		}
		r := registryOf(t, format, texts...)
		to := decode.Destination{Subject: "s"}
		if a.table != "" {
			to.Columns = columns(t, a.table)
		}
		if a.keepsUnits {
			to.Coarse = []string{"v"}
		}
		d := decode.New(r, decode.Options{})
		to.HasFixedColumns = a.hasFixedColumns
		d.SetDestination(to)
		require.Equal(t, outcome{records: []string{a.row}, columns: []string{a.columns}}, decodeAll(t, d, r.json(t, a.id, "", a.value)), "%+v", a)
		run, err := d.Next(t.Context(), []decode.Record{r.json(t, a.id, "", a.value)})
		require.NoError(t, err)
		require.Equal(t, a.isCut, len(run.Cut) == 1, "%+v", a)
	}
}

func TestAvroVersionsShareTheirColumns(t *testing.T) {
	renamed := []string{typed(`"int"`), `{"name":"w","aliases":["v"],"type":"int"}`, `{"name":"x","aliases":["w"],"type":"int"},{"name":"d","type":"int","default":7}`}
	union := []string{typed(`["null","int"]`), typed(`["null","string","long"]`)}
	text := []string{typed(`"string"`), typed(`"bytes"`)}
	time := []string{typed(`"long"`), typed(logical("long", "timestamp-millis"))}
	empty := []string{typed(`{"type":"record","name":"N","fields":[]}`), typed(`{"type":"record","name":"N","fields":[{"name":"a","type":"int","default":1}]}`)}
	checkArrivals(t, schema.Avro, recordOf, []arrival{
		{versions: renamed, id: 1, value: `{"v":1}`, columns: "x int32, d int32", row: `{"x":1,"d":7}`},
		{versions: renamed, id: 3, value: `{"x":1,"d":2}`, table: "v int", columns: "v int32, d int32", row: `{"v":1,"d":2}`},
		{versions: renamed, id: 2, value: `{"w":1}`, table: "v int, w int", columns: "w int32, d int32", row: `{"w":1,"d":7}`},
		{versions: union, id: 1, value: `{"v":1}`, columns: "v struct<long int32>", row: `{"v":{"long":1}}`},
		{versions: union, id: 1, value: `{"v":1}`, table: "v struct<string string, long int64>", columns: "v struct<long int32>", row: `{"v":{"long":1}}`},
		{versions: union, id: 2, value: `{"v":1}`, table: "v int32", columns: "v int64", row: `{"v":1}`},
		{versions: union, id: 2, value: `{"v":"a"}`, table: "v int32", columns: "v string", row: `{"v":"a"}`},
		{versions: union, id: 2, value: `{"v":1}`, table: "v string", columns: "v string", row: `{"v":"1"}`},
		{versions: text, id: 2, value: `{"v":"aGk="}`, table: "v string", columns: "v string", row: `{"v":"hi"}`},
		{versions: text, id: 2, value: `{"v":"/w=="}`, table: "v string", columns: "v binary", row: `{"v":"\\xFF"}`},
		{versions: text, id: 1, value: `{"v":"hi"}`, table: "v binary", columns: "v binary", row: `{"v":"hi"}`},
		{versions: time, id: 2, value: `{"v":6}`, table: "v int64", columns: "v int64", row: `{"v":6}`},
		{versions: time, id: 1, value: `{"v":6}`, table: "v timestamp(us, UTC)", columns: "v timestamp(ms, UTC)", row: `{"v":"1970-01-01T00:00:00.006Z"}`},
		{versions: time[:1], id: 1, value: `{"v":6}`, table: "v timestamp(us, UTC)", columns: "v int64", row: `{"v":6}`},
		{versions: empty, id: 2, value: `{"v":{"a":2}}`, table: "v string", columns: "v string", row: `{"v":"{\"a\":2}"}`},
		{versions: empty, id: 1, value: `{"v":{}}`, columns: "v struct<a int32>", row: `{"v":{"a":1}}`},
	})
}

func TestAFieldOfALaterVersionIsLeftOutOfFixedColumns(t *testing.T) {
	checkArrivals(t, schema.Avro, recordOf, []arrival{{
		versions: []string{typed(`"int"`), typed(`"int"`) + `,{"name":"d","type":"int","default":7}`},
		id:       1, value: `{"v":1}`, hasFixedColumns: true, columns: "v int32", row: `{"v":1}`,
	}})
	checkArrivals(t, schema.Protobuf, messageOf, []arrival{{
		versions: []string{`int32 v = 1;`, `int32 v = 1; string d = 2;`}, id: 1, value: `{"v":1}`, hasFixedColumns: true, columns: "v int32", row: `{"v":1}`,
	}})
}

func TestAvroFieldsThatTakeNoNullAreMarked(t *testing.T) {
	r := registryOf(t, schema.Avro, recordOf(typed(`"int"`)+`,{"name":"w","type":["null","int"]}`))
	d := decode.New(r, decode.Options{})
	d.SetDestination(decode.Destination{MarksAllDefaults: true})
	run, err := d.Next(t.Context(), []decode.Record{r.json(t, 1, "", `{"v":1,"w":2}`)})
	require.NoError(t, err)
	require.Contains(t, run.Rows.Schema().Field(0).Metadata.Keys(), decode.MetaRequired)
	require.NotContains(t, run.Rows.Schema().Field(1).Metadata.Keys(), decode.MetaRequired)
}

func TestProtobufVersionsShareTheirColumns(t *testing.T) {
	renamed := []string{`int32 v = 1;`, `int32 w = 1; string d = 2; optional int32 o = 3;`}
	reused := []string{`int32 v = 1;`, `int32 other = 2;`, `int32 w = 1;`}
	enum := []string{`int32 v = 1;`, `E v = 1;`}
	list := []string{`string v = 1;`, `repeated string v = 1;`}
	checkArrivals(t, schema.Protobuf, messageOf, []arrival{
		{versions: renamed, id: 1, value: `{"v":1}`, columns: "w int32, d string", row: `{"w":1,"d":""}`},
		{versions: renamed, id: 2, value: `{"w":1}`, table: "v int", columns: "v int32, d string, o int32", row: `{"v":1,"d":"","o":null}`},
		{versions: reused, id: 3, value: `{"w":1}`, table: "v int", columns: "w int32", row: `{"w":1}`},
		{versions: enum, id: 2, value: `{"v":"B"}`, table: "v int", columns: "v int32", row: `{"v":1}`},
		{versions: enum, id: 1, value: `{"v":1}`, table: "v string", columns: "v string", row: `{"v":"B"}`},
		{versions: list, id: 1, value: `{"v":"a"}`, table: "v list<string>", columns: "v list<string>", row: `{"v":["a"]}`},
	})
}

func TestProtobufValuesGetATypeThatHoldsThem(t *testing.T) {
	at, times := []string{`google.protobuf.Timestamp v = 1;`}, []string{`repeated google.protobuf.Timestamp v = 1;`}
	decimal := []string{`confluent.type.Decimal v = 1;`}
	google := []string{`google.type.Decimal v = 1;`}
	money := []string{`confluent.type.Decimal v = 1 [(confluent.field_meta) = {params: [{key: "scale", value: "2"}, {key: "precision", value: "9"}]}];`}
	const fine, old, both = `"2026-01-31T08:00:00.000000001Z"`, `"0001-01-01T00:00:00Z"`, `"9999-12-31T23:59:59.999999999Z"`
	same := func(versions []string, value, table, column string) arrival {
		return arrival{versions: versions, id: 1, value: `{"v":` + value + `}`, table: table, columns: "v " + column, row: `{"v":` + value + `}`}
	}
	checkArrivals(t, schema.Protobuf, messageOf, []arrival{
		same(at, old, "", "timestamp(us, UTC)"),
		same(at, fine, "v timestamp(us, UTC)", "timestamp(ns, UTC)"),
		same(at, old, "v timestamp(ns, UTC)", "timestamp(us, UTC)"),
		same(at, both, "", "string"),
		same(times, "["+fine+","+old+"]", "", "list<string>"),
		{versions: at, id: 1, value: `{"v":` + fine + `}`, keepsUnits: true, isCut: true, columns: "v timestamp(us, UTC)", row: `{"v":"2026-01-31T08:00:00Z"}`},
		{versions: money, id: 1, value: `{"v":{"value":"fQ==","scale":1}}`, columns: "v decimal(9, 2)", row: `{"v":12.50}`},
		{versions: money, id: 1, value: `{"v":{"value":"fQ==","scale":3}}`, columns: "v string", row: `{"v":"0.125"}`},
		{versions: decimal, id: 1, value: `{"v":{"value":"gA==","scale":-30}}`, columns: "v string", row: `{"v":"-128` + strings.Repeat("0", 30) + `"}`},
		{versions: google, id: 1, value: `{"v":{"value":"12.5"}}`, table: "v decimal(5, 2)", columns: "v decimal(5, 2)", row: `{"v":12.50}`},
		same(google, `"NaN"`, "", "string"),
		same(google, `{"value":"1.5"}`, "v struct<value string>", "struct<value string>"),
		{versions: decimal, id: 1, value: `{"v":{}}`, table: "v decimal(5, 1)", columns: "v decimal(5, 1)", row: `{"v":0.0}`},
		{
			versions: decimal, id: 1, value: `{"v":{"scale":1}}`, table: "v struct<scale int32>",
			columns: "v struct<value binary, precision uint32, scale int32>", row: `{"v":{"value":"","precision":0,"scale":1}}`,
		},
	})
}

func TestARecordThatNeedsAnotherTypeLeavesItsNeighboursAlone(t *testing.T) {
	r := registryOf(t, schema.Protobuf, messageOf(`google.protobuf.Timestamp v = 1;`))
	rows := []string{`{"v":"2026-01-31T08:00:00Z"}`, `{"v":"2026-01-31T08:00:00.000000001Z"}`, `{"v":"2026-01-31T08:00:00.000000002Z"}`, `{"v":"0001-01-01T00:00:00Z"}`}
	var records []decode.Record
	for _, row := range rows {
		records = append(records, r.json(t, 1, "", row))
	}
	want := outcome{records: rows, columns: []string{"v timestamp(us, UTC)", "v timestamp(ns, UTC)", "v timestamp(us, UTC)"}}
	require.Equal(t, want, decodeAll(t, decode.New(r, decode.Options{}), records...))
}

func TestProtobufExtensionsAreColumnsAndLongNumbersAreReported(t *testing.T) {
	r := registryOf(t, schema.Protobuf, `message M { optional int32 a = 1; extensions 2 to 9; } extend M { optional int32 b = 2; }`)
	out := decodeAll(t, decode.New(r, decode.Options{}), framed(1, []byte{0, 1 << 3, 1, 2 << 3, 2}), framed(1, []byte{0, 1 << 3, 0x80, 0x80, 0x80, 0x80, 0x10}))
	require.Equal(t, `{"a":1,"b":2}`, out.records[0])
	require.Contains(t, out.records[1], "4294967296 is out of range for int32")
}

func TestJSONSchemaVersionsShareTheirColumns(t *testing.T) {
	const text, several, moment = `{"type":"string"}`, `{"type":["string","integer"]}`, `{"type":"string","format":"date-time"}`
	const fine = `{"v":"2026-01-31T09:00:00.000000001+01:00"}`
	object := func(property string) string { return `{"type":"object","properties":{"v":` + property + `}}` }
	checkArrivals(t, schema.JSON, object, []arrival{
		{versions: []string{text, several}, id: 2, value: `{"v":"a"}`, table: "v string", columns: "v string", row: `{"v":"a"}`},
		{versions: []string{several, text}, id: 2, value: `{"v":"a"}`, table: "v string", columns: "v string", row: `{"v":"\"a\""}`},
		{versions: []string{text, moment}, id: 2, value: fine, table: "v string", columns: "v string", row: fine},
		{versions: []string{moment}, id: 1, value: fine, keepsUnits: true, isCut: true, columns: "v timestamp(us, UTC)", row: `{"v":"2026-01-31T08:00:00Z"}`},
		{
			versions: []string{moment}, id: 1, value: fine, keepsUnits: true, table: "v timestamp(ns, UTC)",
			columns: "v timestamp(ns, UTC)", row: `{"v":"2026-01-31T08:00:00.000000001Z"}`,
		},
	})
}
