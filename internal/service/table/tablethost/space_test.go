package tablethost_test

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// fillAndSnapshot upserts the keys below count in a table without partitions.
func (r *rig) fillAndSnapshot(count int64) {
	b, version, ctx := r.hold(meta.BucketID{Table: r.table.ID, Partition: meta.NoPartition}), r.table.Newest(), r.t.Context()
	defer b.Release()
	rows, random := array.NewRecordBuilder(memory.DefaultAllocator, version.Schema), rand.New(rand.NewPCG(1, 1))
	for key := range count {
		rows.Field(0).(*array.Int64Builder).Append(key)
		rows.Field(1).(*array.Int64Builder).Append(random.Int64())
	}
	pending, err := b.KV.Submit(ctx, kvtablet.Write{Rows: rows.NewRecordBatch(), Columns: version, WriterID: -1, Sequence: -1})
	require.NoError(r.t, err)
	require.NoError(r.t, pending.Wait(ctx))
	require.NoError(r.t, b.KV.Snapshot(ctx))
}

func (r *rig) snapshotBytes() (n int64) {
	for page, err := range objstore.Pages(r.t.Context(), r.Objects().List, "kv/") {
		require.NoError(r.t, err)
		for _, object := range page {
			if strings.HasSuffix(object.Key, ".sst") {
				n += object.Size
			}
		}
	}
	return n
}

func TestTheSnapshotOfABucketWithoutWritesLosesItsOverwrittenRows(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{PrimaryKey: byDay}, func(t *testing.T, r *rig) {
		r.fillAndSnapshot(60_000)
		once := r.snapshotBytes()
		r.fillAndSnapshot(60_000)
		require.Greater(t, r.snapshotBytes(), once*3/2)
		r.Pass(31 * time.Minute)
		require.LessOrEqual(t, r.snapshotBytes(), once)
	})
}
