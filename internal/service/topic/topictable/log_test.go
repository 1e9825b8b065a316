package topictable

import (
	"context"
	"runtime"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/inflate"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

func TestAHugeCompressedRecordIsRefusedWithoutBeingHeldAndItsNeighboursAreRead(t *testing.T) {
	builder := batch.NewBuilder(batch.BuilderOptions{Codec: batch.LZ4})
	for _, size := range []int{1, 4 * maxRecordBytes, 1} {
		builder.Add(0, nil, make([]byte, size))
	}
	b, err := builder.Build()
	require.NoError(t, err)
	rows := rowBuilder{RecordBuilder: array.NewRecordBuilder(memory.DefaultAllocator, schema), to: 3}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	offset, oversized := tableservice.OversizedAt(rows.addBatch(t.Context(), b, false))
	runtime.ReadMemStats(&after)
	require.True(t, oversized)
	require.EqualValues(t, 1, offset)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(2*maxRecordBytes))
	rows.next = offset + 1
	require.NoError(t, rows.addBatch(t.Context(), b, false))
	require.Equal(t, []int64{0, 2}, rows.NewRecordBatch().Column(5).(*array.Int64).Int64Values())
}

func TestALargeRecordWaitsItsTurnAndRepeatsNoRow(t *testing.T) {
	builder := batch.NewBuilder(batch.BuilderOptions{Codec: batch.LZ4})
	for _, size := range []int{1, 3 << 20, 1} {
		builder.Add(0, nil, make([]byte, size))
	}
	b, err := builder.Build()
	require.NoError(t, err)
	rows := rowBuilder{RecordBuilder: array.NewRecordBuilder(memory.DefaultAllocator, schema), to: 3}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	require.NoError(t, inflate.Acquire(t.Context()))
	err = rows.addBatch(ended, b, false)
	inflate.Release()
	require.ErrorIs(t, err, context.Canceled)
	require.NoError(t, rows.addBatch(t.Context(), b, false))
	require.Equal(t, []int64{0, 1, 2}, rows.NewRecordBatch().Column(5).(*array.Int64).Int64Values())
}
