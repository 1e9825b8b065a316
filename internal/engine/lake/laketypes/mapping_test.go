package laketypes_test

import (
	"encoding/binary"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
)

func oneColumn(t arrow.DataType) *arrow.Schema {
	return arrow.NewSchema([]arrow.Field{{Name: "c", Type: t, Nullable: true}}, nil)
}

func typeOf(text string) arrow.DataType { return arrowtest.Schema("c " + text).Field(0).Type }

// roundTrip returns the rows as engines see them, and as they are decoded.
func roundTrip(t *testing.T, m *laketypes.Mapping, rows arrow.RecordBatch) (seen, decoded string) {
	columns, err := m.Encode(rows)
	require.NoError(t, err)
	byID := map[int32]arrow.Array{}
	for i, f := range m.Stored() {
		byID[laketypes.FieldID(f)] = columns[i]
	}
	var sources []arrow.Array
	for _, id := range m.Sources() {
		sources = append(sources, byID[id])
	}
	back, err := m.Decode(sources, rows.NumRows())
	require.NoError(t, err)
	visible := len(m.Iceberg())
	shown := array.NewRecordBatch(arrow.NewSchema(m.Stored()[:visible], nil), columns[:visible], rows.NumRows())
	return arrowtest.Text(shown), arrowtest.Text(back)
}

func TestEnginesSeeTheNearestTypeAndTheOriginalComesBack(t *testing.T) {
	union := arrow.SparseUnionOf(arrowtest.Schema("n int8, s string").Fields(), []arrow.UnionTypeCode{7, 2})
	for _, c := range []struct {
		column               arrow.DataType
		value, iceberg, seen string
	}{
		{typeOf("uint16"), "65535", "int", "65535"},
		{typeOf("uint32"), "4294967295", "long", "4294967295"},
		{typeOf("uint64"), `"18446744073709551615"`, "decimal(20, 0)", `"18446744073709551615"`},
		{typeOf("float16"), "1.5", "float", "1.5"},
		{typeOf("large_string"), `"é"`, "string", `"é"`},
		{typeOf("binary(2)"), `"AAE="`, "fixed[2]", `"AAE="`},
		{typeOf("timestamp(s, UTC)"), "-1", "timestamptz", `"1969-12-31T23:59:59Z"`},
		{typeOf("timestamp(ns)"), "-1", "timestamp", `"1969-12-31T23:59:59.999999"`},
		{typeOf("time(ns)"), "1999", "time", `"00:00:00.000001"`},
		{typeOf("date64"), "-1", "date", `"1969-12-31"`},
		{typeOf("duration(ms)"), "-5", "long", "-5"},
		{typeOf("decimal(40, 2)"), `"-0.05"`, "string", `"-0.05"`},
		{&arrow.Decimal128Type{Precision: 3, Scale: -2}, `"100"`, "decimal(5, 0)", ""},
		{typeOf("list<timestamp(ns), 2>"), "[1001,null]", "list<timestamp>", `["1970-01-01T00:00:00.000001",null]`},
		{typeOf("map<string, uint8>"), `[{"key":"k","value":255}]`, "map<string, int>", `[{"key":"k","value":255}]`},
		{typeOf("struct<n null>"), `{"n":null}`, "struct<", `{"_empty":null}`},
		{arrow.StructOf(), `{}`, "struct<", `{"_empty":null}`},
		{arrow.FixedWidthTypes.MonthDayNanoInterval, `{"months":1,"days":-2,"nanoseconds":3}`, "struct<", `{"days":-2,"months":1,"nanoseconds":3}`},
		{union, `[2,"x"]`, "struct<", `{"_tag":1,"n":null,"s":"x"}`},
	} {
		m := mappingOf(t, versionOf(oneColumn(c.column)))
		require.True(t, strings.HasPrefix(m.Iceberg()[0].Type.String(), c.iceberg), "%s is %s", c.column, m.Iceberg()[0].Type)
		if c.seen == "" {
			continue
		}
		rows := arrowtest.Rows(t, oneColumn(c.column), "["+c.value+"]")
		seen, decoded := roundTrip(t, m, rows)
		require.Equal(t, "["+c.seen+"]", seen, c.column)
		require.Equal(t, arrowtest.Text(rows), decoded, c.column)
	}
}

func TestOnlyARoundedColumnHasAHiddenCopyAndEveryIDIsBelowTheLast(t *testing.T) {
	version := versionOf(arrowtest.Schema("n int64, nothing null, s struct<at timestamp(ns), e struct<n null>>"))
	version.Nested[3] = []int32{4, 1<<26 - 1} // the highest that a table can have
	version.Nested[1<<26-1] = []int32{6}
	m := mappingOf(t, version)
	require.Equal(t, []string{"n", "s", "s.at", "s.e", "s.e._empty"}, paths("", m.Iceberg()))
	require.Equal(t, []int32{1, laketypes.HiddenIDs + 3}, m.Sources())
	hidden := m.Stored()[2]
	require.True(t, strings.HasPrefix(hidden.Name, laketypes.HiddenPrefix))
	deepest := hidden.Type.(*arrow.StructType).Field(1).Type.(*arrow.StructType).Field(0)
	require.LessOrEqual(t, laketypes.FieldID(deepest), int32(laketypes.LastID))

	version.Fields[0] = 1 << 26
	_, err := laketypes.New(version)
	require.ErrorIs(t, err, laketypes.ErrUnsupported)
}

func TestCheckRowsRefusesWhatEncodeRefusesAtAnyDepth(t *testing.T) {
	for _, c := range []struct {
		column  arrow.DataType
		value   int64
		refused bool
	}{
		{typeOf("timestamp(ms)"), math.MaxInt64 / 1000, false},
		{typeOf("timestamp(ms)"), math.MaxInt64/1000 + 1, true},
		{typeOf("date64"), math.MinInt32 * 86_400_000, false},
		{typeOf("date64"), math.MinInt32*86_400_000 - 1, true},
		{&arrow.Decimal64Type{Precision: 3}, -999, false},
		{&arrow.Decimal64Type{Precision: 3}, -1000, true},
		{typeOf("decimal(3, 0)"), -1000, true},
	} {
		buffers := []*memory.Buffer{nil, memory.NewBufferBytes(arrow.GetBytes([]int64{c.value, c.value >> 63}))}
		nested, err := array.NewStructArray([]arrow.Array{array.MakeFromData(array.NewData(c.column, 1, buffers, nil, 0, 0))}, []string{"inner"})
		require.NoError(t, err)
		rows := array.NewRecordBatch(oneColumn(nested.DataType()), []arrow.Array{nested}, 1)
		_, err = mappingOf(t, versionOf(rows.Schema())).Encode(rows)
		require.Equal(t, c.refused, err != nil, c)
		require.Equal(t, c.refused, laketypes.CheckRows(rows) != nil, c)
	}
}

func TestAFileOfAnotherTypeIsAnError(t *testing.T) {
	text := arrowtest.Rows(t, oneColumn(typeOf("string")), `["x"]`)
	for _, column := range []string{"int64", "decimal(40, 0)"} {
		_, err := mappingOf(t, versionOf(oneColumn(typeOf(column)))).Decode(text.Columns(), 1)
		require.ErrorContains(t, err, `column "c"`)
	}
}

func TestAChangeOfTypeNeedsAPromotionThatIcebergHas(t *testing.T) {
	for change, follows := range map[string]bool{
		"int32 to int64": true, "float32 to float64": true, "decimal(5,2) to decimal(6,2)": true, "list<int8> to list<int64>": true,
		"int64 to int32": false, "decimal(5,2) to decimal(6,3)": false, "duration(s) to duration(ms)": false, "list<int8> to list<string>": false,
	} {
		from, to, _ := strings.Cut(change, " to ")
		err := laketypes.CheckChange(versionOf(oneColumn(typeOf(from))), versionOf(oneColumn(typeOf(to))))
		require.Equal(t, follows, err == nil, "%s: %v", change, err)
	}
}

func TestBoundsEncloseTheOriginalValues(t *testing.T) {
	int32s := func(n int32) []byte { return binary.LittleEndian.AppendUint32(nil, uint32(n)) }
	int64s := func(n int64) []byte { return binary.LittleEndian.AppendUint64(nil, uint64(n)) }
	for _, c := range []struct {
		column       string
		lower, upper []byte
		want         string
	}{
		{"int64", int32s(-1), int32s(2), "-1 2"}, // of a file from before a promotion
		{"float64", int32s(int32(math.Float32bits(1.5))), int32s(int32(math.Float32bits(2))), "1.5 2"},
		{"uint64", []byte{1}, []byte{0, 255, 255, 255, 255, 255, 255, 255, 255}, "1 18446744073709551615"},
		{"decimal(9, 2)", []byte{0xff, 0x7f}, []byte{0x7f}, "-129 127"},
		{"timestamp(ns)", int64s(-1), int64s(5), "-1 6"}, // in microseconds, of which the last is rounded down
		{"decimal(40, 0)", []byte("1000"), []byte("9000"), "<nil> <nil>"},
		{"int64", int64s(1), nil, "<nil> <nil>"},
	} {
		_, low, high := mappingOf(t, versionOf(oneColumn(typeOf(c.column)))).Bounds(1, c.lower, c.upper)
		require.Equal(t, c.want, fmt.Sprintf("%v %v", low, high), c.column)
	}
}

func TestShortestDecimalKeepsTheSign(t *testing.T) {
	for value, want := range map[int64]string{0: "00", 127: "7f", 128: "0080", -1: "ff", -128: "80", -129: "ff7f"} {
		wide := binary.BigEndian.AppendUint64(nil, uint64(value))
		require.Equal(t, want, fmt.Sprintf("%x", laketypes.ShortestDecimal(wide)), value)
	}
}
