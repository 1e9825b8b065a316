package tablethost_test

import (
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestTheSnapshotAfterManyBytesWaitsForTheRateOfItsNode(t *testing.T) {
	run(t, meta.LevelRelease040, protocol.Options{Buckets: 1, Compression: "none"}, func(t *testing.T, r *rig) {
		b := r.hold(meta.BucketID{Table: r.table.ID, Partition: meta.NoPartition})
		defer b.Release()
		limit := r.Host.SnapshotRate()
		limit.ReserveN(r.Now(), limit.Burst())
		limit.ReserveN(r.Now(), int(limit.Limit())*60) // other buckets have taken the next minute

		const rows = 1 << 20
		builder := array.NewInt64Builder(memory.DefaultAllocator)
		builder.AppendValues(make([]int64, rows), nil)
		column := builder.NewArray()
		sixteenMiB := array.NewRecordBatch(r.table.Newest().Schema, []arrow.Array{column, column}, rows)
		for range 5 {
			batch, err := arrowbatch.Encode(arrowbatch.Header{WriterID: -1, Sequence: -1}, sixteenMiB, nil, arrowbatch.None)
			require.NoError(t, err)
			pending, err := b.Log.Submit(t.Context(), batch)
			require.NoError(t, err)
			require.NoError(t, pending.Wait(t.Context()))
		}
		r.Pass(30 * time.Second)
		require.Zero(t, b.Log.SnapshotOffset())
		r.Pass(6 * time.Minute)
		require.EqualValues(t, 5*rows, b.Log.SnapshotOffset())
	})
}
