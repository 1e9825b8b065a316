package rowcodec

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
)

func encode(rows arrow.RecordBatch) [][]byte {
	encoded := make([][]byte, rows.NumRows())
	for _, column := range rows.Columns() {
		value := Values(column)
		for i := range encoded {
			encoded[i] = AppendCell(encoded[i], value(i))
		}
	}
	return encoded
}

func TestStoredEncodings(t *testing.T) {
	rows := arrowtest.Rows(t, arrowtest.Schema("n int16, s string, l list<bool>"), `[-2,"a\u0000",[true,null]]`)
	require.Equal(t, "7f fe 61 00 ff 00 01", fmt.Sprintf("% x", NewKeys(rows, []string{"n", "s"}).Append(nil, 0)))
	require.Equal(t, "03 fe ff 03 61 00 04 02 01 00", fmt.Sprintf("% x", encode(rows)[0]))
}

func TestRowsOfAnyTypeRoundTrip(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for range 300 {
		rows := arrowtest.Random(r)
		decoded := Decode(rows.Schema(), encode(rows))
		require.NoError(t, array.ValidateRecordFull(decoded))
		require.Equal(t, arrowtest.Lines(rows), arrowtest.Lines(decoded))

		mixed, packed := encode(rows), make([]bool, rows.NumRows())
		for i := 0; i < len(mixed); i += 2 {
			mixed[i] = AppendPacked(nil, mixed[i])
			packed[i] = true
		}
		for at, field := range rows.Schema().Fields() {
			schema := arrow.NewSchema([]arrow.Field{field}, nil)
			column := array.NewRecordBatch(schema, rows.Columns()[at:at+1], rows.NumRows())
			require.Equal(t, arrowtest.Lines(column), arrowtest.Lines(DecodeSome(schema, []int{at}, mixed, packed)))
		}
	}
}

func TestKeysAndValuesSortAsTheirColumns(t *testing.T) {
	for typ, ascending := range map[string]string{
		"int32": `[-300] [-1] [0] [255] [256]`, "uint8": `[0] [127] [128]`, "decimal(30,1)": `["-1e25"] ["-0.1"] ["0.1"] ["1e25"]`,
		"string": `[""] ["\u0000"] ["a"] ["a\u0000"] ["ab"]`, "bool": `[false] [true]`,
	} {
		rows := arrowtest.Rows(t, arrowtest.Schema("k "+typ), ascending)
		keys, value := NewKeys(rows, []string{"k"}), Values(rows.Column(0))
		for i := range int(rows.NumRows()) - 1 {
			require.Negative(t, bytes.Compare(keys.Append(nil, i), keys.Append(nil, i+1)), typ)
			require.False(t, bytes.HasPrefix(keys.Append(nil, i+1), keys.Append(nil, i)), typ)
			require.Negative(t, Compare(rows.Column(0).DataType(), value(i), value(i+1)), typ)
			decoded, rest := NextKeyValue(keys.Append(keys.Append(nil, i), i+1), rows.Column(0).DataType())
			require.Equal(t, value(i), decoded, typ)
			require.Equal(t, keys.Append(nil, i+1), rest, typ)
		}
	}
}

func TestSumsReportOverflow(t *testing.T) {
	for _, c := range [][2]string{
		{"int8", `[127] [-128] [-1]`}, {"int8", `[127] [1] [null]`}, {"int8", `[-128] [-1] [null]`}, {"uint16", `[255] [1] [256]`},
		{"uint8", `[255] [1] [null]`}, {"float32", `[0.5] [1] [1.5]`}, {"decimal(2,1)", `["9.9"] ["0.1"] [null]`}, {"decimal(2,1)", `["1"] ["-1.5"] ["-0.5"]`},
	} {
		column := arrowtest.Rows(t, arrowtest.Schema("v "+c[0]), c[1]).Column(0)
		value := Values(column)
		sum, fits := Sum(column.DataType(), value(0), value(1))
		if !fits {
			sum = nil
		}
		require.Equal(t, value(2), sum, c)
	}
}

func TestSmallValuesOfFloat16AreConvertedExactly(t *testing.T) {
	wide, half := make([]byte, 4), make([]byte, 2)
	require.True(t, NewCast(arrow.FixedWidthTypes.Float16, arrow.PrimitiveTypes.Float32)(wide, []byte{0, 2}))
	require.Equal(t, 0x1p-15, toFloat(wide))
	require.True(t, NewCast(arrow.PrimitiveTypes.Float32, arrow.FixedWidthTypes.Float16)(half, wide))
	require.Equal(t, []byte{0, 2}, half)
}
