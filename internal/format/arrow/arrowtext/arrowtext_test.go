package arrowtext

import (
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"
)

// reprint parses a text as a type and prints the result.
func reprint(t *testing.T, dataType arrow.DataType, style Style, v Value) (string, error) {
	b := NewBuilder(arrow.NewSchema([]arrow.Field{{Name: "c", Type: dataType, Nullable: true}}, nil), style)
	err := b.Append([]Value{v})
	batch := b.Finish()
	if err != nil {
		require.Zero(t, batch.NumRows())
		return "", err
	}
	require.NoError(t, array.ValidateRecordFull(batch))
	return string(AppendText(nil, batch.Column(0), 0)), nil
}

var parseCases = [][3]string{ // type, text, and the result or "!" and a part of the error
	{"int64", "-9223372036854775808", "-9223372036854775808"}, {"int64", "9223372036854775808", "!out of range"},
	{"uint64", "18446744073709551615", "18446744073709551615"}, {"uint64", "-1", "!out of range"}, {"int8", "128", "!out of range"},
	{"int32", " 12.0 ", "12"}, {"int32", "1.2e3", "1200"}, {"int32", "12.5", "!lose digits"}, {"int32", "1,234,567", "1234567"},
	{"int32", "007", "7"}, {"int32", "NA", ""}, {"int32", "0x10", "!not a valid int32"}, {"string", " NA", " NA"},
	{"float64", "(1.234,5)", "-1234.5"}, {"float64", "−0,25", "-0.25"}, {"float64", "1,234", "!--decimal"}, {"float64", "-inf", "-Infinity"},
	{"float64", "1234567890123456789", "!lose digits"}, {"float64", "1e999", "!out of range"}, {"float32", "0.1", "0.1"}, {"float16", "1e6", "!out of range"},
	{"decimal(38, 2)", "123456789012345678901234567890123456.7", "123456789012345678901234567890123456.70"},
	{"decimal(4, 2)", "-.05", "-0.05"}, {"decimal(4, 2)", "100", "!out of range"}, {"decimal(4, 2)", "0.001", "!lose digits"},
	{"bool", "Yes", "true"}, {"binary", `é\xFF\`, `é\xFF\x5C`}, {"binary(2)", "abc", "!not a valid"},
	{"date", "March 4th, 2026", "2026-03-04"}, {"date", "4-Mar-68", "2068-03-04"}, {"date", "12/31/69", "1969-12-31"}, {"date", "04.03.2026", "2026-03-04"},
	{"date", "20260304", "2026-03-04"}, {"date", "03/04/2026", "!--date-order"}, {"date", "2026-02-29", "!not a valid"}, {"date", "2026-03-04 10:00", "!lose digits"},
	{"timestamp(s, UTC)", "Wed, 04 Mar 2026 10:00:00 +0130", "2026-03-04T08:30:00Z"}, {"timestamp(ms)", "3/14/2026 12:05 AM", "2026-03-14T00:05:00"},
	{"timestamp(us, +02:00)", "2026-03-04 10:00", "2026-03-04T08:00:00Z"}, {"timestamp(us)", "0001-01-01T00:00:00.5", "0001-01-01T00:00:00.5"},
	{"timestamp(ns)", "9999-12-31", "!out of range"}, {"timestamp(s)", "2026-03-04 10:00:00.5", "!lose digits"},
	{"time(ms)", "1:02:03.5 pm", "13:02:03.500"}, {"duration(ms)", "1m30s", "90000ms"},
	{"list<struct<a int8, b list<string>>>", `[{"b":["x"]},null]`, `[{"a":null,"b":["x"]},null]`},
	{"struct<a int8, b int8>", `{"a":300}`, `!field "a"`}, {"struct<a int8>", `{"z":1}`, `!unknown field "z"`},
	{"map<int8, float64>", `{"1":"NaN"}`, `{"1":"NaN"}`}, {"map<int8, bool>", `{"x":true}`, "!not a valid int8"}, {"list<int8, 2>", "[1]", "!not a valid"},
	{"timestamp(s, UTC)", "2026-03-04 10:00 -05:30", "2026-03-04T15:30:00Z"}, {"struct<a int8>", `{"a":1,"a":2}`, `!field "a" occurs twice`},
	{"duration(s)", "-1 days +23:00:00", "-3600s"}, {"duration(s)", "-P1DT1H", "-90000s"}, {"duration(s)", "-01:00:00", "-3600s"},
	{"float64", "3", "3.0"}, {"float64", "1e15", "1e+15"},
}

func TestValuesAreParsedExactlyOrRefused(t *testing.T) {
	for _, c := range parseCases {
		dataType, err := parseType(c[0])
		require.NoError(t, err)
		require.Equal(t, c[0], FormatType(dataType))
		got, err := reprint(t, dataType, Style{}, Value{c[1], Untyped})
		if want, refused := strings.CutPrefix(c[2], "!"); refused {
			require.ErrorContains(t, err, want, c)
		} else {
			require.NoError(t, err, c)
			require.Equal(t, want, got, c)
		}
	}
}

var inferCases = map[string]string{
	"1|NA|-2": "int64", "1|2.5": "float64", "1|007": "string", "+4930123456": "string", "NA|NA": "string", "1|NaN": "float64",
	"9223372036854775807": "int64", "9999999999999999999": "uint64", "9999999999999999999|-1": "decimal(38, 0)",
	"1234567890123456789|0.5": "decimal(38, 1)", "0.30000000000000004": "float64", "1e-05": "float64", "12E345": "string", "1.5|2,5": "string",
	"192.168.100.200": "string", "1.2.26": "string", "TRUE|false": "bool", "T|F": "string", "3:45": "string", "03:45:00": "time(us)",
	"2026-01-02|2026-01-02 10:00": "timestamp(us)", "2026-01-02T10:00:00.123456789Z": "timestamp(ns, UTC)",
	"2026-01-02 10:00Z|2026-01-02 10:00": "string", "13/01/2026|01/13/2026": "string", "01/02/2026|13/01/2026": "date", "May|June": "string",
	"2026-01-02 10:00:00.123456789|9999-12-31 00:00:00": "string", "2026-01-02 10:00:00.123456|9999-12-31 00:00:00": "timestamp(us)",
}

func TestInferredTypes(t *testing.T) {
	for values, want := range inferCases {
		var p Profile
		for text := range strings.SplitSeq(values, "|") {
			p.Add(Value{text, Untyped}, 1)
		}
		require.Equal(t, want, FormatType(Concrete(p.Type(p.Style()))), values)
	}
}

func TestAUnixTimeInTheWrongUnitIsRefused(t *testing.T) {
	seconds := &arrow.TimestampType{Unit: arrow.Second}
	got, err := reprint(t, seconds, Style{Epoch: time.Millisecond}, Value{"1769846400000", JSON})
	require.NoError(t, err)
	require.Equal(t, "2026-01-31T08:00:00", got)
	for _, text := range []string{"1769846400000", "-1769846400000"} {
		_, err = reprint(t, seconds, Style{Epoch: time.Second}, Value{text, JSON})
		require.ErrorIs(t, err, errRange, text)
	}
}

func TestAColumnWithoutNullsRefusesANullButNotAnOmittedValue(t *testing.T) {
	b := NewBuilder(arrow.NewSchema([]arrow.Field{{Name: "c", Type: arrow.PrimitiveTypes.Int64}}, nil), Style{})
	require.NoError(t, b.Append([]Value{{Kind: Omitted}}))
	require.ErrorContains(t, b.Append([]Value{{"NA", Untyped}}), "a value is required")
}

func mustParseType(t *testing.T, name string) arrow.DataType {
	dataType, err := parseType(name)
	require.NoError(t, err)
	return dataType
}

func TestTheUnifiedTypeOfTwoFilesHoldsTheValuesOfBoth(t *testing.T) {
	for _, c := range [][3]string{
		{"int8", "uint32", "int64"}, {"int64", "uint64", "decimal(38, 0)"}, {"null", "bool", "bool"}, {"int32", "float32", "float64"},
		{"decimal(9, 2)", "decimal(9, 4)", "decimal(38, 4)"}, {"date", "timestamp(us)", "timestamp(us)"},
		{"timestamp(s)", "timestamp(ns)", "timestamp(ns)"}, {"timestamp(s)", "timestamp(s, UTC)", "string"},
		{"list<int8>", "list<bool>", "list<string>"},
	} {
		a, b := mustParseType(t, c[0]), mustParseType(t, c[1])
		require.Equal(t, c[2], FormatType(Unify(a, b)), c)
		require.Equal(t, c[2], FormatType(Unify(b, a)), c)
	}
}

func TestConversionsBetweenStringAndBinaryKeepTheBytes(t *testing.T) {
	const value = "C:\\x41\n"
	text := arrow.Field{Name: "c", Type: arrow.BinaryTypes.String}
	row, err := Row(arrow.NewSchema([]arrow.Field{text}, nil), []string{"c"}, []string{value})
	require.NoError(t, err)
	binary, err := Convert(row.Column(0), arrow.Field{Type: arrow.BinaryTypes.Binary})
	require.NoError(t, err)
	require.Equal(t, value, binary.(*array.Binary).ValueString(0))
	back, err := Convert(binary, text)
	require.NoError(t, err)
	require.Equal(t, value, back.ValueStr(0))
}

func TestSchemaErrorsNameTheMistake(t *testing.T) {
	for text, want := range map[string]string{
		"a strng": "did you mean string", "a": "type is missing", "a int, a int": "named twice", "a list<int": `expected ">"`,
		"a timestamp(ms, Mars)": "time zone", "a " + strings.Repeat("list<", 100): "nest",
	} {
		_, err := ParseSchema(text)
		require.ErrorContains(t, err, want)
	}
}

func FuzzPrintedValuesParseBack(f *testing.F) {
	for _, c := range parseCases {
		f.Add(c[0], c[1])
	}
	f.Fuzz(func(t *testing.T, name, text string) {
		dataType, err := parseType(name)
		if err != nil {
			return
		}
		style := Style{Decimal: '.'}
		printed, err := reprint(t, dataType, style, Value{strings.ToValidUTF8(text, ""), Untyped})
		if err != nil || strings.Contains(printed, "-0001-") || strings.Contains(printed, "10000-") { // an offset left the four-digit years
			return
		}
		again, err := reprint(t, dataType, style, Value{printed, Untyped})
		require.NoError(t, err)
		require.Equal(t, printed, again)
	})
}

// parseType reads one type, such as `timestamp(ms, UTC)`.
func parseType(text string) (arrow.DataType, error) {
	p := typeParser{rest: text}
	t := p.dataType(0)
	return t, p.end()
}
