package decode_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"math/big"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/decimal128"
	"github.com/stretchr/testify/require"
	"github.com/twmb/avro"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

func TestAvroTypes(t *testing.T) {
	at := time.Date(1969, 12, 31, 23, 59, 58, 5e6, time.UTC)
	for _, c := range []struct {
		schema       string
		value        any
		column, text string
	}{
		{`"boolean"`, true, "bool", `true`},
		{`"float"`, float32(1.5), "float32", `1.5`},
		{`"bytes"`, []byte("hi"), "binary", `"aGk="`},
		{`{"type":"fixed","name":"F","size":2}`, []byte("hi"), "binary(2)", `"aGk="`},
		{`{"type":"enum","name":"E","symbols":["A","B"]}`, "B", "string", `"B"`},
		{`{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}`, big.NewRat(-5, 4), "decimal(9, 2)", `-1.25`},
		{`{"type":"fixed","name":"F","size":20,"logicalType":"decimal","precision":38}`, big.NewRat(-128, 1), "decimal(38, 0)", `-128`},
		{`{"type":"bytes","logicalType":"decimal","precision":64,"scale":3}`, big.NewRat(-1, 200), "string", `"-0.005"`},
		{`{"type":"int","logicalType":"date"}`, -1, "date", `"1969-12-31"`},
		{`{"type":"long","logicalType":"timestamp-millis"}`, at, "timestamp(ms, UTC)", `"1969-12-31T23:59:58.005Z"`},
		{`{"type":"long","logicalType":"local-timestamp-nanos"}`, at, "timestamp(ns)", `"1969-12-31T23:59:58.005"`},
		{`{"type":"int","logicalType":"time-millis"}`, 1500 * time.Millisecond, "time(ms)", `"00:00:01.500"`},
		{`{"type":"fixed","name":"F","size":16,"logicalType":"uuid"}`, [16]byte{1}, "string", `"01000000-0000-0000-0000-000000000000"`},
		{`{"type":"fixed","name":"F","size":12,"logicalType":"duration"}`, avro.Duration{Months: 14, Milliseconds: 1500}, "string", `"P1Y2MT1.500S"`},
		{`["null",{"type":"long","logicalType":"timestamp-millis"},"double"]`, at, "struct<long timestamp(ms, UTC), double float64>",
			`{"long":"1969-12-31T23:59:58.005Z"}`},
		{`{"type":"long","logicalType":"unheard-of"}`, 1, "int64", `1`},
		{`["string","null"]`, nil, "string", `null`},
		{`["null","long","string"]`, "x", "struct<long int64, string string>", `{"string":"x"}`},
		{`{"type":"map","values":{"type":"array","items":"int"}}`, map[string]any{"a": []any{1, 2}}, "map<string, list<int32>>", `{"a":[1,2]}`},
		{`["null","R"]`, map[string]any{"v": map[string]any{"v": nil}}, "string", `{"v":{"v":null}}`},
	} {
		r := registryOf(t, schema.Avro, recordOf(`{"name":"v","type":`+c.schema+`}`))
		d, record := decode.New(r, decode.Options{}), r.avro(t, 1, map[string]any{"v": c.value})
		require.Equal(t, []string{"v " + c.column}, decodeAll(t, d, record).columns, c.schema)
		require.Equal(t, `{"v":`+c.text+`}`, printed(t, d, record), c.schema)
		require.Equal(t, record, r.json(t, 1, "", printed(t, d, record)), "what is printed encodes to the same bytes: %s", c.schema)
	}
}

func TestConnectPropertiesBecomeMetadata(t *testing.T) {
	r := registryOf(t, schema.Avro, `{"type":"record","name":"R","connect.name":"db.Envelope","fields":[{"name":"v","type":["null",
		{"type":"array","items":{"type":"long","connect.name":"io.debezium.time.MicroTimestamp","connect.parameters":{"a":"b"}}}]}]}`)
	run, err := decode.New(r, decode.Options{}).Next(t.Context(), []decode.Record{framed(1, []byte{0})})
	require.NoError(t, err)
	require.Equal(t, map[string]string{"connect.name": "db.Envelope"}, run.Rows.Schema().Metadata().ToMap())
	require.Equal(t, map[string]string{"connect.name": "io.debezium.time.MicroTimestamp", "connect.parameters": `{"a":"b"}`},
		run.Rows.Schema().Field(0).Type.(*arrow.ListType).ElemField().Metadata.ToMap())
}

func TestMalformedAvroIsRefusedBeforeItIsAllocated(t *testing.T) {
	huge := binary.AppendVarint(nil, 1<<40)
	for _, c := range []struct {
		schema  string
		payload []byte
		reason  string
	}{
		{`"string"`, huge, "declares 1099511627776 bytes"},
		{`"string"`, []byte{1}, "declares -1 bytes"},
		{`"string"`, []byte{2, 0xff}, "UTF-8"},
		{`"int"`, huge, "out of range"},
		{`"int"`, []byte{2, 2}, "1 bytes are left"},
		{`"boolean"`, []byte{2}, "not a boolean"},
		{`{"type":"int","logicalType":"time-millis"}`, []byte{1}, "out of range"},
		{`{"type":"bytes","logicalType":"decimal","precision":2}`, []byte{2, 100}, "more than 2 digits"},
		{`{"type":"bytes","logicalType":"decimal","precision":38}`, append([]byte{32, 0x80}, make([]byte, 15)...), "more than 38 digits"},
		{`["null","int"]`, []byte{4}, "no branch 2"},
		{`{"type":"array","items":"null"}`, huge, "more values than its size allows"},
		{`{"type":"array","items":"null"}`, bytes.Repeat(binary.AppendVarint(nil, 100_000), 50), "more values than its size allows"},
		{`["null","R"]`, bytes.Repeat([]byte{2}, 10_000), "nests more than 100 deep"},
	} {
		r := registryOf(t, schema.Avro, recordOf(`{"name":"v","type":`+c.schema+`}`))
		require.Contains(t, decodeAll(t, decode.New(r, decode.Options{}), framed(1, c.payload)).records[0], c.reason, c.schema)
	}
}

func TestASchemaThatDoublesAtEachLevelStaysSmall(t *testing.T) {
	text := `{"type":"record","name":"T0","fields":[{"name":"a","type":"null"}]}`
	for i := 1; i <= 15; i++ { // the registry refuses much more
		text = fmt.Sprintf(`{"type":"record","name":"T%d","fields":[{"name":"a","type":%s},{"name":"b","type":"T%d"}]}`, i, text, i-1)
	}
	out := decodeAll(t, decode.New(registryOf(t, schema.Avro, text), decode.Options{}), framed(1, nil))
	require.Contains(t, out.records[0], "more values than its size allows")
}

func TestArrowStillTakesTheSmallestDecimalForASmallOne(t *testing.T) {
	require.True(t, decimal128.New(math.MinInt64, 0).FitsInPrecision(1), "addDecimal need not check the sign of the absolute value")
}

func TestAvroLogicalTypesKeepTheirWholeRange(t *testing.T) {
	long := func(v int64) []byte { return binary.AppendVarint(nil, v) }
	for kind, payloads := range map[string][][]byte{
		logical("int", "date"):                    {long(math.MinInt32), long(math.MaxInt32)},
		logical("long", "timestamp-millis"):       {long(math.MinInt64), long(math.MaxInt64)},
		logical("long", "local-timestamp-micros"): {long(math.MinInt64), long(math.MaxInt64)},
		logical("long", "timestamp-nanos"):        {long(math.MinInt64), long(math.MaxInt64)},
	} {
		d := decode.New(registryOf(t, schema.Avro, kind), decode.Options{})
		for _, payload := range payloads {
			run, err := d.Next(t.Context(), []decode.Record{framed(1, payload)})
			require.NoError(t, err)
			stored := run.Rows.Column(0).Data().Buffers()[1].Bytes()
			want, _ := binary.Varint(payload)
			require.Equal(t, binary.LittleEndian.AppendUint64(nil, uint64(want))[:len(stored)], stored, kind)
		}
	}
	r := registryOf(t, schema.Avro, `{"type":"fixed","name":"F","size":12,"logicalType":"duration"}`)
	longest := framed(1, bytes.Repeat([]byte{0xff}, 12))
	require.Equal(t, longest, r.json(t, 1, "", printed(t, decode.New(r, decode.Options{}), longest)))
}
