package lakehost

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/meta"
)

func TestListsOfFilesFillThePoolAndGiveWayToThoseInUse(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		other, err := r.node.Catalog.Create(r.ctx, "other", dayAndN, logOptions())
		require.NoError(r, err)
		r.write("[1,1] [2,2]")
		r.pass(settle)
		options := r.host.o
		options.Pool = budget.NewPool(1000)
		options.FileListBytes = 1
		h := NewCache(options) // without a host, so that no round opens a lake
		first, err := h.current(r.ctx, r.table().ID)
		require.NoError(r, err)

		work := options.Pool.NewBudget(2)
		require.NoError(r, work.Acquire(r.ctx, 1))
		ctx, cancel := context.WithTimeout(r.ctx, time.Second)
		defer cancel()
		require.ErrorIs(r, work.Acquire(ctx, 1), context.DeadlineExceeded, "a full pool admits one holder")

		second, err := h.current(r.ctx, other.ID)
		require.NoError(r, err)
		require.Equal(r, first.MemoryBytes()+second.MemoryBytes(), h.listBytes.Load(), "both are in use")
		r.pass(inUseFor)
		second, err = h.current(r.ctx, other.ID)
		require.NoError(r, err)
		require.Equal(r, first.Ends().MemoryBytes()+second.MemoryBytes(), h.listBytes.Load())

		end, err := h.End(r.ctx, meta.BucketID{Table: r.table().ID, Partition: meta.NoPartition})
		require.NoError(r, err)
		require.EqualValues(r, 2, end)
		require.Nil(r, h.lakes[r.table().ID].table, "the offset needs no files")
		again, err := h.current(r.ctx, r.table().ID)
		require.NoError(r, err)
		require.Equal(r, first.Stats(), again.Stats())
	})
}
