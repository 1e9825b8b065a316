package pgvalue

import (
	"math/big"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

var price = Type{Kind: Decimal, Precision: 5, Scale: 2}

func decode(typ Type, cell []byte) arrow.Array {
	schema := arrow.NewSchema([]arrow.Field{{Name: "v", Type: typ.Arrow(), Nullable: true}}, nil)
	return rowcodec.Decode(schema, [][]byte{cell}).Column(0)
}

func valueOf(t *testing.T, typ Type, text string) []byte {
	cell, err := typ.AppendCell(nil, []byte(text))
	require.NoError(t, err)
	value, rest := rowcodec.NextCell(cell)
	require.Empty(t, rest)
	return value
}

func TestKeysComeBackAsPostgreSQLWroteThem(t *testing.T) {
	for typ, texts := range map[Type][]string{
		{}:                  {"", "é"},
		{Kind: Bool}:        {"t", "f"},
		{Kind: Int16}:       {"-32768", "32767"},
		{Kind: Int32}:       {"-2147483648"},
		{Kind: Int64}:       {"-9223372036854775808", "9223372036854775807"},
		price:               {"0.00", "-0.01", "999.99"},
		{Kind: Binary}:      {`\x`, `\x00ff`},
		{Kind: Date}:        {"4713-01-01 BC", "0001-12-31 BC", "0001-01-01", "5874897-12-31", "infinity", "-infinity"},
		{Kind: Time}:        {"00:00:00", "23:59:59.999999", "12:00:00.5"},
		{Kind: Timestamp}:   {"1969-12-31 23:59:59.999999", "0044-03-15 12:00:00 BC", "294247-01-10 04:00:54.775806", "-infinity"},
		{Kind: TimestampTZ}: {"2026-01-02 03:04:05.06+00", "0044-03-15 12:00:00+00 BC", "infinity"},
	} {
		for _, text := range texts {
			require.Equal(t, text, typ.KeyText(valueOf(t, typ, text)))
		}
	}
}

func TestAValueThatWouldChangeIsRefused(t *testing.T) {
	for typ, texts := range map[Type][]string{
		{}:                            {"\xff"},
		{Kind: Int16}:                 {"32768", ""},
		price:                         {"NaN", "1000.00", "1.501", "1.234", ".50"},
		{Kind: Time}:                  {"24:00:00", "12:00:00.1234567"},
		{Kind: Timestamp}:             {"294276-01-01 00:00:00", "294247-01-10 04:00:54.775807", "2026-01-01 00:00:00+00"},
		{Kind: TimestampTZ}:           {"2026-01-01 00:00:00+01"},
		{Kind: Int32, Delimiter: ','}: {"{{1,2},{3,4}}", "[0:1]={7,8}", "{1,,2}", `{"1}`},
	} {
		for _, text := range texts {
			row, err := typ.AppendCell([]byte("before"), []byte(text))
			require.ErrorContains(t, err, "does not fit", text)
			require.Equal(t, "before", string(row))
		}
	}
}

func TestElementsOfArraysKeepQuotesNullsAndEmptyTexts(t *testing.T) {
	typ := Type{Delimiter: ','}
	cell, err := typ.AppendCell(nil, []byte(`{a,NULL,"NULL","","b\"\\,{}"}`))
	require.NoError(t, err)
	require.JSONEq(t, `["a", null, "NULL", "", "b\"\\,{}"]`, decode(typ, cell).ValueStr(0))
}

func TestDecimalsEqualThoseOfBigIntegers(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		digits := make([]byte, 1+random.IntN(maxPrecision))
		for i := range digits {
			digits[i] = byte('0' + random.IntN(10))
		}
		scale := random.IntN(len(digits) + 1)
		sign := []string{"", "-"}[random.IntN(2)]
		text := strings.TrimSuffix(sign+"0"+string(digits[:len(digits)-scale])+"."+string(digits[len(digits)-scale:]), ".")
		typ := Type{Kind: Decimal, Precision: int32(len(digits)), Scale: int32(scale)}
		cell, err := typ.AppendCell(nil, []byte(text))
		require.NoError(t, err)
		want, _ := new(big.Int).SetString(sign+string(digits), 10)
		require.Equal(t, want.String(), decode(typ, cell).(*array.Decimal128).Value(0).BigInt().String())
	}
}

func TestNumericsThatNoDecimalHoldsAreText(t *testing.T) {
	modifier := func(precision, scale int32) int32 { return (precision<<16 | scale&0x7ff) + 4 }
	require.Equal(t, price, Of(NumericOID, modifier(5, 2)))
	for _, m := range []int32{-1, modifier(39, 0), modifier(5, -2), modifier(2, 5)} {
		require.Equal(t, Type{}, Of(NumericOID, m))
	}
}

func FuzzAnAcceptedTextIsOneValidCell(f *testing.F) {
	types := []Type{price, {Kind: Decimal, Precision: maxPrecision}}
	for _, kind := range []Kind{Text, Bool, Int16, Int32, Int64, Float32, Float64, Binary, Date, Time, Timestamp, TimestampTZ} {
		types = append(types, Type{Kind: kind}, Type{Kind: kind, Delimiter: ','})
	}
	for _, text := range []string{"t", "-1.50", `\x0a`, "0044-03-15 BC", "12:00:00.5", "2026-01-01 00:00:00+00", `{1,NULL,"2"}`, "NaN"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, typ := range types {
			cell, err := typ.AppendCell(nil, append([]byte{}, text...))
			if err != nil {
				continue
			}
			value, rest := rowcodec.NextCell(cell)
			require.Empty(t, rest)
			require.NoError(t, array.ValidateFull(decode(typ, cell)))
			if typ == typ.AsKey() {
				require.Equal(t, value, valueOf(t, typ, typ.KeyText(value)))
			}
		}
	})
}

func TestTheElementsOfAnArrayOfAnyDimensionsAreFound(t *testing.T) {
	var found []string
	for element := range Elements([]byte(`[0:1][1:3]={{a,NULL,"NULL"},{"b,}\"","",c}}`)) {
		found = append(found, string(element))
	}
	require.Equal(t, []string{"a", "NULL", `b,}"`, "", "c"}, found)
}

func labelsIn(e *Enums, text string) (labels []string) {
	e.VisitLabels([]byte(text), func(_ uint32, label []byte) { labels = append(labels, string(label)) })
	return labels
}

func within(form Form, parts ...*Enums) *Enums { return &Enums{Form: form, Parts: parts} }

func TestLabelsAreFoundWithinOtherTypes(t *testing.T) {
	enum := &Enums{Form: Enum}
	require.Equal(t, []string{`a,"\`, ""}, labelsIn(within(Composite, nil, enum, enum, enum), `("x,y","a,""\\",,"",newer)`))
	require.Equal(t, []string{"{b}"}, labelsIn(within(Range, enum), `(,{b}]`))
	require.Empty(t, labelsIn(within(Range, enum), `empty`))
	require.Equal(t, []string{"a", "b)", "c"}, labelsIn(within(Multirange, enum), `{(,a),["b)",c]}`))
	require.Equal(t, []string{"a b"}, labelsIn(within(Array, within(Composite, within(Range, enum))), `{NULL,"(\"[\"\"a b\"\",)\")"}`))
}

func FuzzALabelIsNoLongerThanItsText(f *testing.F) {
	f.Add(`{"(\"{[a,b),(,\"\"c\"\"]}\",d)"}`)
	enum := &Enums{Form: Enum}
	nested := within(Array, within(Composite, within(Multirange, enum), within(Range, enum)))
	f.Fuzz(func(t *testing.T, text string) {
		for _, label := range labelsIn(nested, text) {
			require.Less(t, len(label), len(text))
		}
	})
}
