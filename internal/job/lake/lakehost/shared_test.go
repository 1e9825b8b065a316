package lakehost

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func keyedOptions(buckets int32) protocol.Options {
	return protocol.Options{Lake: true, PrimaryKey: []string{"n"}, Buckets: buckets}
}

func (r *rig) shares() bool {
	lake, err := r.host.current(r.ctx, r.table().ID)
	require.NoError(r, err)
	return lake.Shares(laketable.Bucket{})
}

func (r *rig) requireLakeHasCurrentRows() {
	r.Helper()
	require.Equal(r, strings.Join(slices.Sorted(slices.Values(strings.Fields(r.all()))), " "), r.inLake())
}

// updates returns new values for some of the keys below a number.
func updates(random *rand.Rand, count, keys int) string {
	rows := make([]string, count)
	for i := range rows {
		rows[i] = fmt.Sprintf("[%d,%d]", random.IntN(1<<30), random.IntN(keys))
	}
	return strings.Join(rows, " ")
}

func TestARoundOfASmallTableWithManyBucketsTakesFewRequests(t *testing.T) {
	run(t, keyedOptions(40), func(r *rig) {
		const keys, rounds = 20_000, 12
		random := rand.New(rand.NewPCG(1, 2))
		r.host.o.Policy = laketable.Policy{Now: time.Now}
		r.write(sequence(0, keys))
		r.sync()
		require.False(r, r.shares())
		r.write(updates(random, 200, keys))
		r.sync()
		count := func() (puts, gets int) {
			return r.store.Count(objstore.OpPut, objstore.OpPutIfAbsent, objstore.OpCreate), r.store.Count(objstore.OpGet, objstore.OpReadRange)
		}
		putsBefore, getsBefore := count()
		for range rounds {
			r.write(updates(random, 200, keys))
			r.sync()
		}
		puts, gets := count()
		r.Logf("a round takes %.1f PUTs and %.1f GETs", float64(puts-putsBefore)/rounds, float64(gets-getsBefore)/rounds)
		require.LessOrEqual(r, puts-putsBefore, 16*rounds)
		require.LessOrEqual(r, gets-getsBefore, 16*rounds)
		r.requireLakeHasCurrentRows()
	})
}

func TestSharedFilesFollowTheCurrentRowsThroughTrimsLossesAndPurges(t *testing.T) {
	run(t, keyedOptions(5), func(r *rig) {
		random := rand.New(rand.NewPCG(3, 4))
		step := func() {
			r.write(updates(random, 40, 60))
			deleted := fmt.Sprintf("[%d] [%d]", random.IntN(60), random.IntN(60))
			require.NoError(r, r.put(flightrpc.Put{Delete: true}, arrowtest.Rows(r, arrowtest.Schema("n int64"), deleted)))
		}
		for name, event := range []func(){
			step,
			func() { // the lake has not seen some of the changes
				step()
				state, err := r.Buckets.BucketState(r.ctx, r.plan(flightrpc.Selection{}).Table.Buckets[0].Bucket)
				require.NoError(r, err)
				r.trim(state.HighWatermark)
			},
			func() {
				harms["deleted"](r, last(r.dataFiles(), 1))
				require.EqualValues(r, 5, r.repair(true).Rewritten)
			},
			func() {
				harms["deleted"](r, last(r.dataFiles(), 1))
				r.forgetLakes()
				step()
			},
			func() { require.Empty(r, r.purge().Left) },
			func() {
				harms["deleted"](r, r.state().MetadataKey)
				r.repair(true)
			},
		} {
			for range 2 {
				step()
				r.sync()
			}
			require.True(r, r.shares(), name)
			r.requireLakeHasCurrentRows()
			event()
			require.Empty(r, r.sync().Error, name)
			r.requireLakeHasCurrentRows()
		}
	})
}

func TestABucketWithoutALeaderDoesNotHoldUpThoseThatShareItsFiles(t *testing.T) {
	options := keyedOptions(5)
	options.LakeFreshnessMs = freshness.Milliseconds()
	run(t, options, func(r *rig) {
		r.write(sequence(100, 150))
		r.sync()
		require.True(r, r.shares())
		r.host.leaders = silentLeader{Leaders: r.Buckets, bucket: 1}
		r.write(sequence(150, 200))
		r.pass(settle)
		require.InDelta(r, 90, len(strings.Fields(r.inLake())), 9)
		r.host.leaders = r.Buckets
		r.sync()
		r.requireLakeHasCurrentRows()
	})
}
