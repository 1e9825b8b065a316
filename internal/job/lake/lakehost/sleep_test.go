package lakehost

import (
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func idleKeyedOptions(freshness time.Duration) protocol.Options {
	return protocol.Options{Lake: true, LakeFreshnessMs: freshness.Milliseconds(), PrimaryKey: []string{"day"}}
}

// sleep returns the state of the owner of the table's lake.
func (r *rig) sleep() sleep {
	o, _ := r.host.owners.Get(r.table().ID)
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.sleep
}

func (r *rig) snapshotCount() int {
	return len(laketest.Open(r, r.store, r.state().MetadataKey).Snapshots)
}

func TestAnIdleLakeRunsNoRoundsAndGetsTheNextRowsWithinItsFreshness(t *testing.T) {
	run(t, idleKeyedOptions(freshness), func(r *rig) {
		r.write("[1,1]")
		r.pass(settle)
		require.Equal(r, 1, r.snapshotCount())
		began, calls := r.sleep().lastRound, r.store.Calls()
		r.node.Pass(20 * time.Minute)
		require.Equal(r, began, r.sleep().lastRound)
		require.Equal(r, calls, r.store.Calls())
		require.Zero(r, r.host.States()[0].Lag)

		r.write("[2,2]")
		r.pass(freshness / 2)
		require.LessOrEqual(r, r.host.States()[0].Lag, freshness/2)
		r.pass(freshness / 2)
		require.Equal(r, "[1,1] [2,2]", r.inLake())
	})
}

func TestASleepingLakeWakesToExpireItsHistoryAndForOldDeletes(t *testing.T) {
	for _, freshness := range []time.Duration{freshness, 24 * time.Hour} {
		options := idleKeyedOptions(freshness)
		options.LakeHistoryMs = (40 * time.Minute).Milliseconds()
		run(t, options, func(r *rig) {
			r.write("[1,1] [2,1] [3,1] [4,1] [5,1] [6,1] [7,1] [8,1] [9,1] [10,1]")
			r.sync()
			r.write("[1,2]")
			r.sync()
			r.node.Pass(38 * time.Minute)
			require.True(r, r.sleep().isQuiet)
			require.Greater(r, r.snapshotCount(), 1)
			r.node.Pass(time.Hour)
			require.Equal(r, 1, r.snapshotCount())
			require.Len(r, r.files(".parquet"), int(r.state().Files))
			if r.state().Files > 1 { // the deleted row is still in its file
				require.WithinDuration(r, time.Now().Add(7*24*time.Hour), r.sleep().alarmAt, 2*time.Hour)
			}
		})
	}
}

func TestLakesThatWaitForMemoryRunFewRoundsAndTheOthersFollow(t *testing.T) {
	run(t, idleKeyedOptions(freshness), func(r *rig) {
		const tables = maxRounds + 20
		all := r.host.work.Share(math.MaxInt64)
		require.NoError(r, r.host.work.Acquire(r.ctx, all))
		for n := range tables {
			name := fmt.Sprint("t", n)
			options := protocol.Options{Lake: true, LakeFreshnessMs: freshness.Milliseconds()}
			_, err := r.node.Catalog.Create(r.ctx, name, dayAndN, options)
			require.NoError(r, err)
			synctest.Wait()
		}
		require.EqualValues(r, maxRounds, r.host.rounds.Load())
		r.host.work.Release(all)
		r.pass(5 * roundRetry)
		for _, table := range r.host.States() {
			require.EqualValues(r, 1, table.Commits, table.Table)
		}
		r.pass(3 * freshness) // an owner falls asleep in the round after its commit
		r.host.mu.Lock()
		defer r.host.mu.Unlock()
		require.Equal(r, manyOpenLakes, r.host.open.Len(), "the others were closed when they fell asleep")
	})
}

func TestACommitWaitsWhileOthersHaveAllTheirMemory(t *testing.T) {
	run(t, idleKeyedOptions(freshness), func(r *rig) {
		r.write("[1,1]")
		r.pass(settle)
		all := r.host.o.Memory / commitBytes
		require.NoError(r, r.host.commits.Acquire(r.ctx, all))
		r.write("[2,2]")
		r.pass(freshness)
		require.Equal(r, "[1,1]", r.inLake())
		r.host.commits.Release(all)
		r.pass(freshness)
		require.Equal(r, "[1,1] [2,2]", r.inLake())
	})
}
