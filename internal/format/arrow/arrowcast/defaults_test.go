package arrowcast_test

import (
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

func withDefault(column string, d arrowcast.Default) arrow.Field {
	return arrowcast.WithDefault(arrowtest.Schema(column).Field(0), d)
}

func TestADefaultOfAnyTypeComesBackExactly(t *testing.T) {
	for kind, values := range map[string][]string{
		"bool": {"false"}, "int8": {"-128"}, "uint64": {"18446744073709551615"}, "float32": {"0.1", `"NaN"`}, "float64": {"1e+300", `"-Infinity"`, "0.0"},
		"decimal(38, 9)": {"0.000000000", "-12.500000000"}, "string": {`""`, `"NA"`, `" null "`, `"é\""`}, "binary": {`""`, `"a\\x00\\xFF"`},
		"date": {`"0001-01-01"`, `"infinity"`, `"-infinity"`}, "time(ms)": {`"23:59:00.500"`}, "duration(us)": {`"5us"`},
		"timestamp(us)": {`"9999-12-31T23:59:59.999999"`, `"-infinity"`}, "timestamp(ns, Europe/Berlin)": {`"2026-10-25T00:30:00.000000001Z"`},
		"list<string>": {"[]", `["",null]`}, "map<int32, bool>": {"{}", `{"1":true}`}, "struct<a int32, b list<date>>": {`{"a":null,"b":["2026-01-31"]}`},
	} {
		for _, text := range values {
			f := withDefault("v "+kind, arrowcast.Default{JSON: text})
			checked, err := arrowcast.CheckedDefaults([]arrow.Field{f})
			require.NoError(t, err, "%s %s", kind, text)
			column := arrowcast.Repeat(f.Type, arrowcast.ConstantOf(checked[0]), 2)
			require.Equal(t, text, string(arrowtext.AppendJSON(nil, column, 1)), kind)
		}
	}
}

func TestADefaultThatItsColumnCannotHoldIsRefused(t *testing.T) {
	short := arrowcast.WithDeclared(withDefault("v string", arrowcast.Default{JSON: `"abc"`}), arrowcast.Declared{Type: "varchar(2)"})
	for _, f := range []arrow.Field{
		withDefault("v int8", arrowcast.Default{JSON: "128"}),
		withDefault("v string", arrowcast.Default{JSON: "USD"}),
		withDefault("v int8 not null", arrowcast.Default{JSON: "null"}),
		withDefault("v struct<a int8>", arrowcast.Default{JSON: `{"b":1}`}),
		withDefault("v int64", arrowcast.Default{IsNow: true}),
		{Name: "s", Type: arrow.StructOf(withDefault("v date", arrowcast.Default{JSON: "true"}))},
		short,
	} {
		_, err := arrowcast.CheckedDefaults([]arrow.Field{f})
		require.ErrorIs(t, err, arrowcast.ErrMismatch, f)
	}
}

func TestAWriteGivesWhatItLacksTheDefault(t *testing.T) {
	table := arrow.NewSchema([]arrow.Field{
		withDefault("id int64 not null", arrowcast.Default{JSON: "1"}),
		{Name: "s", Nullable: true, Type: arrow.StructOf(arrowtest.Schema("a int64").Field(0), withDefault("b string", arrowcast.Default{JSON: `"x"`}))},
		withDefault("n int64", arrowcast.Default{JSON: "7"}),
		withDefault("at timestamp(ms)", arrowcast.Default{IsNow: true}),
	}, nil)
	input := arrowtest.Rows(t, arrowtest.Schema("s struct<a int64>, n int64"), `[{"a":2},null] [null,3]`)

	_, err := arrowcast.Write{}.Converter(input.Schema(), table)
	require.ErrorContains(t, err, `column "at" is missing`, "only an INSERT has a time")
	insert := arrowcast.Write{Now: time.Date(2026, 1, 31, 23, 0, 0, 1_500_000, time.FixedZone("", -3600))}
	converter, err := insert.Converter(input.Schema(), table)
	require.NoError(t, err)
	rows, err := converter.Convert(input)
	require.NoError(t, err)
	require.JSONEq(t, `{"id":1,"s":{"a":2,"b":"x"},"n":null,"at":"2026-01-31T23:00:00.001"}`, string(arrowtext.AppendJSONRow(nil, rows, 0)))
	require.JSONEq(t, `{"id":1,"s":null,"n":3,"at":"2026-01-31T23:00:00.001"}`, string(arrowtext.AppendJSONRow(nil, rows, 1)))

	insert.Key = []string{"id"}
	_, err = insert.Converter(input.Schema(), table)
	require.ErrorIs(t, err, arrowcast.ErrNull)
}

func TestAnObjectThatLacksAKeyGetsTheDefaultOfItsField(t *testing.T) {
	element := arrow.StructOf(withDefault("a string", arrowcast.Default{JSON: `"USD"`}), withDefault("b list<int8> not null", arrowcast.Default{JSON: "[1]"}))
	b := array.NewBuilder(memory.DefaultAllocator, arrow.ListOf(element))
	parse := arrowtext.NewParser(b, true, arrowtext.Style{Decimal: '.'})
	require.NoError(t, parse(arrowtext.JSONValue(`[{"a":null},{},{"b":[]},null]`)))
	require.JSONEq(t, `[{"a":null,"b":[1]},{"a":"USD","b":[1]},{"a":"USD","b":[]},null]`, string(arrowtext.AppendJSON(nil, b.NewArray(), 0)))
	require.ErrorContains(t, parse(arrowtext.JSONValue(`[{"a":"x","a":"y"}]`)), "occurs twice")
}
