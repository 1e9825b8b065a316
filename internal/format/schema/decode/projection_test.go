package decode_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

func TestAProjectionGivesOneValueForEachRecordOfAnySchema(t *testing.T) {
	const kept = `{"name":"at","type":{"type":"long","logicalType":"timestamp-nanos"}},{"name":"raw","type":{"type":"fixed","name":"F","size":2}},` +
		`{"name":"u","type":["int","string"]}`
	r := registryOf(t, schema.Avro, recordOf(`{"name":"id","type":"int"},{"name":"gone","type":"int"},`+kept), recordOf(idField+","+kept+","+noteField))
	p, err := decode.NewProjection(r, r.schemas[1], false)
	require.NoError(t, err)
	const values = `"at":"1969-12-31T23:59:59.000000001Z","raw":"aGk=","u":{"string":"7"}`
	var failed []int
	for i, record := range []decode.Record{
		r.json(t, 1, "", `{"id":1,"gone":5,`+values+`}`), {}, framed(2, []byte{2}), plain(`{"note":"n","id":"x"}`)[0], r.json(t, 2, "", `{"id":1,`+values+`}`),
	} {
		if _, err := p.Add(t.Context(), record); err != nil {
			failed = append(failed, i)
		}
	}
	require.Equal(t, []int{2, 3}, failed)
	rows := p.Finish()
	var got []string
	for i := range rows.Len() {
		got = append(got, string(arrowtext.AppendJSON(nil, rows, i)))
	}
	const row = `{"id":1,"at":"1969-12-31T23:59:59.000000001Z","raw":"hi","u":{"int":null,"string":"7"},"note":null}`
	require.Equal(t, []string{row, "null", "null", "null", row}, got)
}

// projected returns the row that the second schema makes of a value of the first, or the error.
func projected(t *testing.T, format schema.Format, writer, reader, value string) string {
	r := registryOf(t, format, writer, reader)
	p, err := decode.NewProjection(r, r.schemas[1], false)
	require.NoError(t, err)
	if _, err := p.Add(t.Context(), r.json(t, 1, "", value)); err != nil {
		return err.Error()
	}
	row := string(arrowtext.AppendJSON(nil, p.Finish(), 0))
	if p.Cut() {
		require.True(t, p.MayCut())
		return "cut " + row
	}
	return row
}

func typed(kind string) string { return `{"name":"v","type":` + kind + `}` }

func logical(kind, name string) string { return `{"type":"` + kind + `","logicalType":"` + name + `"}` }

func TestAProjectionFollowsAvrosResolution(t *testing.T) {
	for _, c := range [][4]string{
		{typed(`"int"`), `{"name":"w","aliases":["v"],"type":"double"},{"name":"d","type":"string","default":"x"}`, `1`, `{"w":1.0,"d":"x"}`},
		{typed(`"string"`), typed(`"bytes"`), `"hi"`, `{"v":"hi"}`},
		{typed(`["null","int"]`), typed(`["string","null","long"]`), `1`, `{"v":{"string":null,"long":1}}`},
		{typed(`{"type":"enum","name":"E","symbols":["A","B"]}`), typed(`{"type":"enum","name":"E","symbols":["C"],"default":"C"}`), `"B"`, `{"v":"C"}`},
		{typed(`"long"`), typed(logical("long", "timestamp-millis")), `1`, `{"v":"1970-01-01T00:00:00.001Z"}`},
		{typed(logical("long", "timestamp-millis")), typed(logical("long", "timestamp-micros")), `1`, `{"v":"1970-01-01T00:00:00.001Z"}`},
		{typed(logical("long", "timestamp-micros")), typed(logical("long", "timestamp-millis")), `1`, `has no exact value as a timestamp-millis`},
		{typed(`"long"`), typed(`"double"`), `9007199254740993`, `9007199254740993 would be rounded`},
		{typed(`"string"`), typed(`{"type":"bytes","logicalType":"decimal","precision":9}`), `"7"`, `are not text`},
		{typed(`"int"`), typed(`"string"`), `1`, `{"v":"1"}`}, // by name, as Avro has no rule
	} {
		require.Contains(t, projected(t, schema.Avro, recordOf(c[0]), recordOf(c[1]), `{"v":`+c[2]+`}`), c[3], c[1])
	}
}

func messageOf(fields string) string {
	return `syntax = "proto3"; import "google/protobuf/timestamp.proto"; import "confluent/meta.proto"; import "confluent/type/decimal.proto";
		import "google/protobuf/duration.proto"; import "google/type/decimal.proto";
		enum E { A = 0; B = 1; } message M { ` + fields + ` }`
}

func TestAProjectionReadsProtobufByFieldNumbers(t *testing.T) {
	const at, decimal = `google.protobuf.Timestamp v = 1;`, `confluent.type.Decimal v = 1;`
	const span, google = `google.protobuf.Duration v = 1;`, `google.type.Decimal v = 1;`
	for _, c := range [][4]string{
		{`int32 v = 1;`, `int64 w = 1; string d = 2;`, `-1`, `{"w":-1,"d":""}`},
		{`int32 v = 1;`, `E v = 1;`, `1`, `{"v":"B"}`},
		{`string v = 1;`, `repeated bytes v = 1;`, `"hi"`, `{"v":["hi"]}`},
		{`repeated string v = 1;`, `string v = 1;`, `["a","b"]`, `has several values`},
		{`repeated int64 v = 1;`, `repeated int32 v = 1;`, `[1,4294967295]`, `4294967295 is out of range for int32`},
		{`map<int32, sfixed64> v = 1;`, `map<int32, fixed64> v = 1;`, `{"1":-1}`, `-1 is out of range for fixed64`},
		{`int32 v = 1;`, `bool v = 1;`, `2`, `2 is out of range for bool`},
		{`int32 v = 1;`, `string w = 1; int64 v = 2;`, `5`, `{"w":null,"v":5}`}, // by name, as the number means something else
		{at, at, `"0001-01-01T00:00:00.123456789Z"`, `cut {"v":"0001-01-01T00:00:00.123456Z"}`},
		{span, span, `"-1.000000001s"`, `cut {"v":`},
		{google, google, `"+1.25e1"`, `{"v":12.500000000000000000}`},
		{google, google, `"NaN"`, `"NaN" is not a decimal number`},
		{decimal, decimal, `{"value":"+x4=","scale":2}`, `{"v":-12.500000000000000000}`},
		{decimal, decimal, `{"value":"AQ==","scale":19}`, `0.0000000000000000001 does not fit`},
	} {
		require.Contains(t, projected(t, schema.Protobuf, messageOf(c[0]), messageOf(c[1]), `{"v":`+c[2]+`}`), c[3], c[1])
	}
}

func TestAProjectionReportsJustTheJSONTimesThatItCuts(t *testing.T) {
	const moment = `{"type":"object","properties":{"v":{"type":"string","format":"date-time"}}}`
	for fraction, prefix := range map[string]string{"123456": "", "123456000000": "", "1234561": "cut ", "1234560001": "cut "} {
		require.Equal(t, prefix+`{"v":"2026-01-31T08:00:00.123456Z"}`, projected(t, schema.JSON, moment, moment, `{"v":"2026-01-31T08:00:00.`+fraction+`Z"}`))
	}
}

func TestProtobufDecimalsArePrintedAndReadAsNumbers(t *testing.T) {
	r := registryOf(t, schema.Protobuf, messageOf(`repeated confluent.type.Decimal c = 1; map<string, google.type.Decimal> g = 2; M m = 3;`))
	const text = `{"c":[12.50,-128,128,-129,0,0.000000000000000000001],"g":{"a":-0.10,"b":"NaN"},"m":{"c":[1.0],"g":{},"m":null}}`
	for given, want := range map[string]string{
		text: text,
		`{"c":[{"value":"BOI=","scale":2},"1e2"],"g":{"a":{},"b":".5"}}`: `{"c":[12.50,100],"g":{"a":0,"b":0.5},"m":null}`,
	} {
		printed, err := decode.New(r, decode.Options{}).AppendJSON(t.Context(), nil, r.json(t, 1, "", given))
		require.NoError(t, err)
		require.Equal(t, want, string(printed))
	}
}
