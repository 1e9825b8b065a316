package arrowcast

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
)

func TestConversionNeverChangesAValue(t *testing.T) {
	for _, c := range []struct{ from, rows, to, want string }{
		{"b string, a int32", `["x",1]`, "a int64, c list<int8>, b large_string", `[1,null,"x"]`},
		{"a float64", `[2] [null]`, "a int8", `[2] [null]`},
		{"a list<int64>", `[[1,null]]`, "a list<int16>", `[[1,null]]`},
		{"a decimal(5,2)", `["1.25"]`, "a decimal(9,3)", `["1.25"]`},
		{"a decimal(5,2)", `["1.25"]`, "a decimal(9,1)", "does not fit"},
		{"a decimal(5,2)", `["100"]`, "a decimal(3,2)", "does not fit"},
		{"a float64", `[2.5]`, "a int64", "does not fit"},
		{"a float64", `[1e19]`, "a int64", "does not fit"},
		{"a float64", `["NaN"]`, "a int64", "does not fit"},
		{"a int64", `[128]`, "a int8", "does not fit"},
		{"a int64", `[-1]`, "a uint64", "does not fit"},
		{"a int64", `[9007199254740995]`, "a float64", "does not fit"},
		{"a int32", `[16777217]`, "a float32", "does not fit"},
		{"a timestamp[ns]", `[1]`, "a timestamp[us]", "does not fit"},
		{"a timestamp[s]", `[99999999999]`, "a timestamp[ns]", "does not fit"},
		{"a timestamp[us]", `[1]`, "a timestamp[us, UTC]", "the table has"},
		{"a float64", `[0.1]`, "a float32", "does not fit"},
		{"a float64", `[0.5]`, "a float32", `[0.5]`},
		{"a decimal(38,0)", `["6"] ["-6"] [null]`, "a int64", `[6] [-6] [null]`},
		{"a binary", `["YWI="] [null]`, "a binary(2)", `["YWI="] [null]`},
		{"a binary", `["YWI="]`, "a binary(3)", "does not fit"},
		{"a binary(2)", `["YWI="]`, "a binary", `["YWI="]`},
		{"a struct<y string, x int8>", `[{"x":1,"y":"b"}] [null]`, "a struct<x int64, z bool, y string>", `[{"x":1,"y":"b","z":null}] [null]`},
		{"a map<string, list<struct<y int8, x int8>>>", `[[{"key":"k","value":[{"x":1,"y":2}]}]]`,
			"a map<string, list<struct<x int8, y int8>>>", `[[{"key":"k","value":[{"x":1,"y":2}]}]]`},
		{"a struct<x int8, y int8>", `[null]`, "a struct<x int8>", `no field "a.y"`},
		{"a struct<x int8>", `[null]`, "a struct<x int8, y int8 not null>", `field "a.y" is missing`},
		{"a struct<x bool>", `[null]`, "a struct<x int8>", `field "a.x" is bool, the table has int8`},
		{"a binary", `["/w=="]`, "a string", "the table has"},
		{"a int8", `[1] [null]`, "a int8 not null", "in row 1"},
		{"a int8", `[1]`, "a int8, b int8 not null", `"b" is missing`},
	} {
		rows := arrowtest.Rows(t, arrowtest.Schema(c.from), c.rows)
		converter, err := ByName(rows.Schema(), arrowtest.Schema(c.to))
		if err == nil {
			rows, err = converter.Convert(rows)
		}
		if strings.HasPrefix(c.want, "[") {
			require.NoError(t, err, c)
			require.Equal(t, c.want, arrowtest.Text(rows))
		} else {
			require.ErrorIs(t, err, ErrMismatch, c)
			require.ErrorContains(t, err, c.want)
		}
	}
}

func TestTakeAndNullFillOfAnyType(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for range 300 {
		rows := arrowtest.Random(r)
		lines := arrowtest.Lines(rows)
		var indices []int32
		var want []string
		for _, at := range r.Perm(len(lines)) {
			indices, want = append(indices, int32(at)), append(want, lines[at])
		}
		taken, err := Take(rows, indices)
		require.NoError(t, err)
		require.NoError(t, array.ValidateRecordFull(taken))
		require.Equal(t, want, arrowtest.Lines(taken))

		nulls, err := ByID(Version{}, Positional(rows.Schema())).Convert(rows)
		require.NoError(t, err)
		require.NoError(t, array.ValidateRecordFull(nulls))
		require.Regexp(t, `^\[((null|\[5,null\]),?)+\]$`, arrowtest.Lines(nulls)[0]) // a union shows its first type code
	}
}

func TestADictionaryThatExpandsIsConvertedInParts(t *testing.T) {
	const n = 130
	values := arrowtest.Rows(t, arrowtest.Schema("v string"), `["`+strings.Repeat("x", 1<<20)+`"]`).Column(0)
	indices := arrowtest.Rows(t, arrowtest.Schema("v int8"), strings.Repeat("[0]", n)).Column(0)
	column := array.NewDictionaryArray(&arrow.DictionaryType{IndexType: indices.DataType(), ValueType: values.DataType()}, indices, values)
	rows := array.NewRecordBatch(arrow.NewSchema([]arrow.Field{{Name: "v", Type: column.DataType()}}, nil), []arrow.Array{column}, n)
	converter, err := Exact(rows.Schema(), PlainSchema(rows.Schema()))
	require.NoError(t, err)
	_, err = converter.Convert(rows)
	require.ErrorIs(t, err, arrowbatch.ErrTooLarge)
	var parts []int64
	require.NoError(t, converter.Each(rows, func(part arrow.RecordBatch) error {
		parts = append(parts, part.NumRows())
		return nil
	}))
	require.Equal(t, []int64{n / 2, n / 2}, parts)
}
