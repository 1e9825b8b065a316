package tablethost_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const viewWait = 10 * time.Minute

// addView returns the first offset that a view of all logs still has.
func (r *rig) addView() *atomic.Int64 {
	var from atomic.Int64
	r.ViewHold = func(meta.BucketID) tablethost.ViewHold { return tablethost.ViewHold{From: from.Load(), Wait: viewWait} }
	r.Restart()
	return &from
}

// starts returns where a bucket begins for its readers, and where its stored rows do.
func (r *rig) starts(id meta.BucketID) [2]int64 {
	extent, err := tablethost.ExtentOf(r.Meta.View(), id)
	require.NoError(r.t, err)
	return [2]int64{extent.Start, r.offsets(id)[0]}
}

func TestExpiredRowsAreHiddenAtOnceAndDeletedWhenTheViewsHavePassedThem(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{PartitionBy: byDay, RetentionMs: time.Minute.Milliseconds()}, func(t *testing.T, r *rig) {
		from := r.addView()
		id := r.partition(1)
		r.write(id)
		r.write(id)
		r.Pass(2 * time.Minute)
		require.Equal(t, [2]int64{2, 0}, r.starts(id))
		from.Store(1)
		r.Pass(time.Minute)
		require.Equal(t, [2]int64{2, 1}, r.starts(id))
		from.Store(2)
		r.Pass(5 * time.Minute)
		require.False(t, r.exists(id))
	})
}

func TestRetentionDoesNotReadTheFirstBatchOfANewLog(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{RetentionMs: (10 * time.Minute).Milliseconds()}, func(t *testing.T, r *rig) {
		id := meta.BucketID{Table: r.table.ID, Partition: meta.NoPartition}
		defer r.hold(id).Release()
		r.write(id)
		r.Pass(9 * time.Minute)
		require.Equal(t, [2]int64{0, 0}, r.starts(id))
		r.Pass(3 * time.Minute)
		require.Equal(t, [2]int64{1, 1}, r.starts(id))
		require.Zero(t, r.Host.State().ReadBytes)
	})
}

func TestRetentionDoesNotSearchAgainForRowsThatWaitForAView(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{RetentionMs: (10 * time.Minute).Milliseconds()}, func(t *testing.T, r *rig) {
		r.addView()
		id := meta.BucketID{Table: r.table.ID, Partition: meta.NoPartition}
		r.write(id)
		r.Pass(9 * time.Minute)
		for range 20 {
			r.write(id)
		}
		defer r.hold(id).Release()
		r.Pass(4 * time.Minute)
		probes := r.Host.State().Probes
		r.Pass(4 * time.Minute)
		require.Equal(t, [2]int64{1, 0}, r.starts(id))
		require.Equal(t, probes, r.Host.State().Probes)
	})
}

func TestAViewThatIsStuckKeepsNoExpiredRowForMoreThanThreeWaits(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{RetentionMs: time.Minute.Milliseconds()}, func(t *testing.T, r *rig) {
		r.addView()
		id := meta.BucketID{Table: r.table.ID, Partition: meta.NoPartition}
		const waitMinutes = int64(viewWait / time.Minute)
		for minute := range int64(60) { // the row with an offset expires in the minute after it
			r.write(id)
			r.Pass(time.Minute)
			stored := r.starts(id)[1]
			require.GreaterOrEqual(t, stored, minute-3*waitMinutes)
			require.LessOrEqual(t, stored, max(minute-waitMinutes+1, 0))
		}
		r.Pass(2 * time.Minute)
		r.Pass(2 * viewWait)
		require.Equal(t, [2]int64{60, 60}, r.starts(id))
	})
}

func TestAPurgeDeletesTheRowsThatAreKeptForViews(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{}, func(t *testing.T, r *rig) {
		r.addView()
		id := meta.BucketID{Table: r.table.ID, Partition: meta.NoPartition}
		r.write(id)
		r.write(id)
		b := r.hold(id)
		require.NoError(t, b.Trim(t.Context(), 1))
		b.Release()
		require.Equal(t, [2]int64{1, 0}, r.starts(id))
		left, err := r.Host.Purge(t.Context(), id, 0)
		require.NoError(t, err)
		require.Empty(t, left)
		require.Equal(t, [2]int64{1, 1}, r.starts(id))
	})
}

// B is the owner of the lake, which expires rows with its own view of the metadata and of the view's checkpoint.
func TestEveryOrderOfTwoRemovalsAndAViewThatFollows(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: sweep.Count(1, 2), Samples: 10}, func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		var r *rig
		var from *atomic.Int64
		var id meta.BucketID
		var other *meta.Log
		w.Prepare("the log gets four rows", func(ctx context.Context) {
			r = &rig{Node: hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), w.Store("L", mem.New())), t: w.T}
			var err error
			r.table, err = r.Catalog.Create(ctx, "t", arrowtest.Schema("day int64, n int64"), protocol.Options{})
			require.NoError(w.T, err)
			from = r.addView()
			id = meta.BucketID{Table: r.table.ID, Partition: meta.NoPartition}
			for range 4 {
				r.write(id)
			}
			other = w.OpenLog("B", metadata)
		})
		var acknowledged [4]atomic.Bool
		trim := func(offset int64) func(context.Context) {
			return func(ctx context.Context) {
				b := r.hold(id)
				defer b.Release()
				acknowledged[offset].Store(b.Trim(ctx, offset) == nil)
			}
		}
		w.Step("L", "trims one row", trim(1))
		w.Step("B", "expires two rows", func(ctx context.Context) {
			acknowledged[2].Store(tablethost.RemoveRows(ctx, other, id, 2, tablethost.ViewHold{Wait: viewWait}, r.Now()) == nil)
		})
		w.Step("V", "takes out one row, if that is removed", func(context.Context) { from.Store(min(r.starts(id)[0], 1)) })
		w.Step("L", "trims three rows", trim(3))
		w.Settle()
		require.NoError(w.T, r.Meta.CatchUp(w.T.Context()))
		extent, err := tablethost.ExtentOf(r.Meta.View(), id)
		require.NoError(w.T, err)
		for offset := range acknowledged {
			if acknowledged[offset].Load() && extent.Start < int64(offset) {
				w.Failf("readers begin at %d, although the rows below %d were removed", extent.Start, offset)
			}
		}
		if stored := max(r.starts(id)[1], extent.KeptFrom()); stored > from.Load() {
			w.Failf("the stored rows begin at %d, and the view still has the row at %d", stored, from.Load())
		}
	})
}
