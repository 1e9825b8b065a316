package arrowbatch_test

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

func storedBatch(t *testing.T, rows arrow.RecordBatch, codec arrowbatch.Codec) arrowbatch.Batch {
	b, err := arrowbatch.Encode(arrowbatch.Header{WriterID: -1, Sequence: -1}, rows, nil, codec)
	require.NoError(t, err)
	return b
}

func TestJoinerJoinsSlicedAndCompressedBatches(t *testing.T) {
	schema := arrowtest.Schema("a int16, l list<int64>, s string, b bool, n int64, t string, d decimal(20, 2)")
	rows := arrowtest.Rows(t, schema, strings.Repeat(`[1,[1,2],"one",true,null,"x",1.5] [2,[],"",false,2,null,2.5] [3,null,"three",null,3,"z",null]
		[4,[4],"4",true,4,"",4.5] [5,[5],"five",false,5,"y",5.5] `, 20))
	random := rand.New(rand.NewPCG(1, 2))
	for _, positions := range [][]int{{0, 1, 2, 3, 4, 5, 6}, {5, 1, 3}, {}} {
		var fields []arrow.Field
		var columns []arrow.Array
		for _, at := range positions {
			fields, columns = append(fields, schema.Field(at)), append(columns, rows.Column(at))
		}
		want := array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, rows.NumRows())
		for _, longest := range []int64{1, 3, 20} {
			j := arrowbatch.NewJoiner(schema, positions)
			for from := int64(0); from < rows.NumRows(); {
				to := min(from+1+random.Int64N(longest), rows.NumRows())
				added, err := j.Add(storedBatch(t, rows.NewSlice(from, to), arrowbatch.Codec(random.IntN(3))), 1<<20)
				require.NoError(t, err)
				require.True(t, added)
				from = to
			}
			joined, err := j.Rows(want.Schema())
			require.NoError(t, err)
			require.Equal(t, want.NumRows(), joined.NumRows())
			require.True(t, array.RecordEqual(want, joined), "got %v", joined)
		}
	}
}

func TestJoinerKeepsItsRowsWhenABatchIsRefused(t *testing.T) {
	schema := arrowtest.Schema("l list<int64>, s string, n int64")
	first := arrowtest.Rows(t, schema, `[[1],"one",1]`)
	for _, damaged := range []arrow.RecordBatch{
		arrowtest.Rows(t, arrowtest.Schema("n int64"), `[2]`),
		arrowtest.Rows(t, arrowtest.Schema("l list<int64>, s string, n int8"), `[[2],null,2] [[3],"three",3]`),
	} {
		j := arrowbatch.NewJoiner(schema, []int{0, 1, 2})
		_, err := j.Add(storedBatch(t, first, arrowbatch.None), 1<<20)
		require.NoError(t, err)
		added, err := j.Add(storedBatch(t, first, arrowbatch.None), 8)
		require.NoError(t, err)
		require.False(t, added)
		_, err = j.Add(storedBatch(t, damaged, arrowbatch.None), 1<<20)
		require.ErrorIs(t, err, arrowbatch.ErrCorrupt)
		joined, err := j.Rows(schema)
		require.NoError(t, err)
		require.Equal(t, arrowtest.Text(first), arrowtest.Text(joined))
	}
}
