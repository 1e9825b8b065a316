package tablethost_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (r *rig) leaderEpoch(id meta.BucketID) int64 {
	b, _ := r.Meta.View().Bucket(id)
	return b.LeaderEpoch
}

func TestAClosedBucketOpensOnlyWhenItsRowsExpireAndItsPartitionGoesAfterTheChangelog(t *testing.T) {
	options := protocol.Options{PartitionBy: byDay, PrimaryKey: byDay, RowTTLMs: 2 * oneHour}
	run(t, meta.NewestLevel, options, func(t *testing.T, r *rig) {
		id := r.partition(1)
		r.write(id)
		r.Pass(5 * time.Minute)
		epoch := r.leaderEpoch(id)
		r.Restart()
		r.Pass(110 * time.Minute)
		require.Equal(t, epoch, r.leaderEpoch(id))
		require.Equal(t, [2]int64{0, 1}, r.idleRange(id))

		r.Pass(15 * time.Minute)
		require.True(t, r.Host.HasNoRows(id, 2))
		r.Pass(90 * time.Minute)
		require.True(t, r.exists(id), "the delete is still in the changelog")
		r.Pass(time.Hour)
		r.Pass(15 * time.Minute)
		require.False(t, r.exists(id))
	})
}

func TestRowsExpireOnlyOnceNothingHoldsTheirDeletesBack(t *testing.T) {
	commit := func(r *rig, edit func(*tablecatalog.Change, *tablecatalog.Table)) {
		table, err := r.Catalog.ByID(r.table.ID)
		require.NoError(r.t, err)
		var change tablecatalog.Change
		edit(&change, table)
		require.NoError(r.t, r.Catalog.Commit(r.t.Context(), &change))
	}
	inPhase := func(phase tablecatalog.Phase) func(*rig, bool) {
		return func(r *rig, holds bool) {
			next := tablecatalog.Ordinary
			if holds {
				next = phase
			}
			commit(r, func(c *tablecatalog.Change, t *tablecatalog.Table) { c.SetPhase(t, next) })
		}
	}
	for name, hold := range map[string]func(r *rig, holds bool){
		"the clock":      func(r *rig, holds bool) { r.IsExpiryPaused.Store(holds) },
		"a staged table": inPhase(tablecatalog.Staged),
		"a swap":         inPhase(tablecatalog.Draining),
		"a statement": func(r *rig, holds bool) {
			commit(r, func(c *tablecatalog.Change, t *tablecatalog.Table) {
				load := &tablecatalog.Load{Staged: "default.load", Locked: t.ID}
				if holds {
					c.Lock(load, t.ID)
				} else {
					c.Unlock(load)
				}
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, meta.NewestLevel, protocol.Options{Buckets: 2, PrimaryKey: byDay, RowTTLMs: oneHour}, func(t *testing.T, r *rig) {
				open := meta.BucketID{Table: r.table.ID, Partition: meta.NoPartition}
				closed := meta.BucketID{Table: r.table.ID, Partition: meta.NoPartition, Bucket: 1}
				r.write(open)
				r.write(closed)
				held := r.hold(open)
				defer held.Release()
				r.Pass(5 * time.Minute)
				hold(r, true)
				r.Jump(time.Hour)
				r.Pass(15 * time.Minute)
				require.EqualValues(t, 1, held.Log.LogEnd())
				require.EqualValues(t, 1, r.offsets(closed)[1])

				hold(r, false)
				r.Pass(10 * time.Minute)
				require.EqualValues(t, 2, held.Log.LogEnd())
				require.True(t, r.Host.HasNoRows(closed, 2))
			})
		})
	}
}
