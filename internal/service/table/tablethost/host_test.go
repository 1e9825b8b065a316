package tablethost_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var (
	byDay   = []string{"day"}
	oneHour = time.Hour.Milliseconds()
)

// rig is a node with one table.
type rig struct {
	*hosttest.Node
	t     *testing.T
	table *tablecatalog.Table
}

func run(t *testing.T, level meta.Level, options protocol.Options, test func(*testing.T, *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{Node: hosttest.Start(t, level), t: t}
		var err error
		r.table, err = r.Catalog.Create(t.Context(), "t", arrowtest.Schema("day int64, n int64"), options)
		require.NoError(t, err)
		test(t, r)
	})
}

func (r *rig) partition(day int) meta.BucketID {
	p, err := r.Catalog.EnsurePartition(r.t.Context(), r.table.ID, fmt.Sprint("day=", day))
	require.NoError(r.t, err)
	return meta.BucketID{Table: r.table.ID, Partition: p}
}

func (r *rig) hold(id meta.BucketID) *tablethost.Bucket {
	b, err := r.Host.Bucket(r.t.Context(), id)
	require.NoError(r.t, err)
	return b
}

// write appends or upserts one row, or deletes it.
func (r *rig) write(id meta.BucketID, changes ...byte) {
	b, version, ctx := r.hold(id), r.table.Newest(), r.t.Context()
	defer b.Release()
	rows := arrowtest.Rows(r.t, version.Schema, "[1,1]")
	if b.KV != nil {
		pending, err := b.KV.Submit(ctx, kvtablet.Write{Rows: rows, Columns: version, Changes: changes, WriterID: -1, Sequence: -1})
		require.NoError(r.t, err)
		require.NoError(r.t, pending.Wait(ctx))
		return
	}
	batch, err := arrowbatch.Encode(arrowbatch.Header{WriterID: -1, Sequence: -1}, rows, nil, arrowbatch.None)
	require.NoError(r.t, err)
	pending, err := b.Log.Submit(ctx, batch)
	require.NoError(r.t, err)
	require.NoError(r.t, pending.Wait(ctx))
}

func (r *rig) open() int { return int(r.Host.State().OpenBuckets) }

func (r *rig) exists(id meta.BucketID) bool {
	_, exists := r.Meta.View().Bucket(id)
	return exists
}

// offsets returns the start and the end of a bucket's log as the metadata has them.
func (r *rig) offsets(id meta.BucketID) [2]int64 {
	b, _ := r.Meta.View().Bucket(id)
	s, _ := r.Meta.View().Stream(b.Stream)
	return [2]int64{s.Start, s.End}
}

func (r *rig) idleRange(id meta.BucketID) [2]int64 {
	r.t.Helper()
	summary, _, idle := r.Host.Idle(id)
	require.True(r.t, idle)
	return [2]int64{summary.LogStart, summary.HighWatermark}
}

func TestATableWithoutPartitionsIsTrimmedAndDestroyed(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{Buckets: 2, RetentionMs: oneHour}, func(t *testing.T, r *rig) {
		id := meta.BucketID{Table: r.table.ID, Partition: meta.NoPartition}
		r.write(id)
		r.Jump(45 * time.Minute)
		r.write(id)
		r.Pass(20 * time.Minute)
		require.Equal(t, [2]int64{1, 2}, r.offsets(id))
		log, err := r.Host.Tablet(t.Context(), id)
		require.NoError(t, err)
		require.EqualValues(t, 1, log.LogStart())

		require.NoError(t, r.Catalog.Drop(t.Context(), r.table))
		r.Pass(time.Minute)
		require.Zero(t, r.open()+r.Meta.View().DroppedCount())
		_, err = r.Host.Bucket(t.Context(), id)
		require.ErrorIs(t, err, tablecatalog.ErrNotFound)
	})
}

func TestAPartitionIsOpenOnlyWhileItIsUsed(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{Buckets: 4, PartitionBy: byDay}, func(t *testing.T, r *rig) {
		id := r.partition(1)
		r.write(id)
		held := r.hold(id)
		r.Pass(5 * time.Minute)
		require.Equal(t, 1, r.open())
		size := r.Host.State().Bytes

		held.Release()
		r.Pass(2 * time.Minute)
		require.Zero(t, r.open())
		require.False(t, held.Hold())
		require.Equal(t, size, r.Host.State().Bytes)

		r.Restart()
		r.Pass(time.Second)
		require.Zero(t, r.open())
		require.Equal(t, size, r.Host.State().Bytes)
		require.Equal(t, [2]int64{0, 1}, r.idleRange(id))
		r.write(id)
		r.Pass(2 * time.Minute)
		require.Equal(t, [2]int64{0, 2}, r.idleRange(id))
	})
}

func TestPartitionsStayOpenWhileAnOlderNodeMayRun(t *testing.T) {
	run(t, meta.LevelTables, protocol.Options{Buckets: 2, PartitionBy: byDay, RetentionMs: 1000}, func(t *testing.T, r *rig) {
		r.write(r.partition(1))
		r.Pass(time.Minute)
		require.Equal(t, 2, r.open())
	})
}

func TestRetentionTrimsAnIdlePartitionAndThenRemovesIt(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{Buckets: 2, PartitionBy: byDay, RetentionMs: oneHour}, func(t *testing.T, r *rig) {
		id, unwritten := r.partition(1), r.partition(2)
		r.write(id)
		r.Jump(40 * time.Minute)
		r.write(id)
		r.Restart()
		before, _ := r.Meta.View().Bucket(id)
		r.Pass(10 * time.Minute)
		after, _ := r.Meta.View().Bucket(id)
		require.Equal(t, before, after, "nothing has expired, so the bucket is not opened")

		r.Pass(30 * time.Minute)
		b := r.hold(id)
		require.EqualValues(t, 1, b.Log.LogStart())
		b.Release()

		r.Pass(40 * time.Minute)
		require.False(t, r.exists(id))
		require.True(t, r.exists(unwritten))
		require.Zero(t, r.Meta.View().DroppedCount())
	})
}

func TestAKeyedPartitionIsRemovedOnlyWithoutRows(t *testing.T) {
	options := protocol.Options{PartitionBy: byDay, PrimaryKey: []string{"day", "n"}, RetentionMs: time.Minute.Milliseconds()}
	run(t, meta.NewestLevel, options, func(t *testing.T, r *rig) {
		kept, emptied := r.partition(1), r.partition(2)
		r.write(kept)
		r.write(emptied)
		r.write(emptied, arrowbatch.Delete)
		r.Pass(30 * time.Minute)
		require.False(t, r.exists(emptied))
		require.Equal(t, [2]int64{1, 1}, r.idleRange(kept))

		b := r.hold(kept)
		defer b.Release()
		rows, err := b.KV.Lookup(arrowtest.Rows(t, r.table.Newest().Schema, "[1,1]"), 1<<20)
		require.NoError(t, err)
		require.Equal(t, "[1,1]", arrowtest.Text(rows))
	})
}

func TestRemovalIsRejectedIfThePartitionWasUsedMeanwhile(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{PartitionBy: byDay}, func(t *testing.T, r *rig) {
		id := r.partition(1)
		remove := func(appended int64) error {
			_, err := r.Meta.Do(t.Context(), meta.DropEmptyPartition{Table: id.Table, Partition: id.Partition, Appended: appended})
			return err
		}
		r.write(id)
		require.ErrorIs(t, remove(0), meta.StreamNotClosed)
		r.Restart()
		require.ErrorIs(t, remove(1), meta.BucketConflict)
		b := r.hold(id)
		require.NoError(t, b.Trim(t.Context(), 1))
		b.Release()
		r.WhileStopped(func() { // a host would open the bucket to erase the trimmed row
			require.ErrorIs(t, remove(0), meta.BucketConflict)
			require.NoError(t, remove(1))
		})
	})
}

func TestTheLeastRecentlyUsedKeyedBucketsCloseWhenTooManyAreOpen(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{PartitionBy: byDay, PrimaryKey: []string{"day", "n"}}, func(t *testing.T, r *rig) {
		for day := range 80 {
			r.write(r.partition(day))
		}
		r.Pass(2 * time.Second)
		require.Equal(t, 64, r.open())
		require.Equal(t, [2]int64{0, 1}, r.idleRange(r.partition(0)))
	})
}
