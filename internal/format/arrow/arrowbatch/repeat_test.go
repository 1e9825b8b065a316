package arrowbatch

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"
)

func TestBatchesWithTheSameMetadataKeepTheirOwnValues(t *testing.T) {
	rows := numberedRows(40)
	var parser repeatParser
	repeats := 0
	for i := range rows.NumRows() {
		row := rows.NewSlice(i, i+1)
		b, err := Encode(Header{WriterID: -1, Sequence: -1}, row, nil, Codec(i/30))
		require.NoError(t, err)
		require.NoError(t, parser.parse(b))
		decoded, err := parser.message.Decode(rows.Schema())
		require.NoError(t, err)
		require.True(t, array.RecordEqual(row, decoded), "row %d", i)
		if parser.spans != nil {
			repeats++
		}
	}
	require.Greater(t, repeats, 10)
}

func BenchmarkJoinOneRowBatches(b *testing.B) {
	rows := numberedRows(2).NewSlice(1, 2)
	batch, err := Encode(Header{WriterID: -1, Sequence: -1}, rows, nil, None)
	require.NoError(b, err)
	for b.Loop() {
		joiner := NewJoiner(rows.Schema(), []int{0, 1})
		for range 1000 {
			if _, err := joiner.Add(batch, 1<<10); err != nil {
				b.Fatal(err)
			}
		}
	}
}
