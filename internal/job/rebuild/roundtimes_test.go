package rebuild

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestTimesAreRoundedUpWithinTheirBoundAndOnlyIfThereAreMany(t *testing.T) {
	const nowMs = int64(1) << 40
	for seed := range sweep.Seeds(t, sweep.Count(20, 200)) {
		random := rand.New(rand.NewPCG(seed, 0))
		spanMs := int64(1) << (12 + random.IntN(25))
		exact := make([]int64, pick(random, manyTimes-1, 3000))
		for i := range exact {
			exact[i] = nowMs - random.Int64N(spanMs)
		}
		slices.Sort(exact)
		rounded := slices.Clone(exact)
		new(TimeRounder).Round(len(rounded), func(row int) *int64 { return &rounded[row] }, nowMs)
		require.True(t, slices.IsSorted(rounded))
		for i, ms := range exact {
			require.GreaterOrEqual(t, rounded[i], ms)
			require.LessOrEqual(t, rounded[i], min(ms+max((nowMs-ms)/100, 60_000), nowMs))
		}
		if len(exact) < manyTimes {
			require.Equal(t, exact, rounded)
		} else {
			require.Less(t, len(slices.Compact(rounded)), 700, "a hundred for each doubling of the age")
		}
	}
}

func TestARebuildJoinsManySmallWrites(t *testing.T) {
	for name, key := range map[string][]string{"log": nil, "primary key": {"id"}} {
		t.Run(name, func(t *testing.T) {
			run(t, "id int32", protocol.Options{PrimaryKey: key}, func(t *testing.T, r *rig) {
				for id := range 2 * manyTimes {
					r.write("id int32", fmt.Sprintf("[%d]", id))
					r.node.Jump(time.Millisecond)
				}
				r.memoryBytes = 64 << 20
				r.interrupt()
				rows := r.rows()
				r.start(protocol.Reshape{})
				r.done()
				require.Equal(t, rows, r.rows())
				batches := 0
				require.NoError(t, r.service.EachBatch(r.ctx, r.table(), func(protocol.Batch) { batches++ }))
				require.Less(t, batches, 5)
			})
		})
	}
}

func TestFrequentRebuildsTogetherRoundATimeNoFurtherThanOne(t *testing.T) {
	const firstMs = int64(1) << 40
	var times []int64
	for nowMs := firstMs; nowMs < firstMs+time.Hour.Milliseconds(); nowMs += 10_000 {
		for i := range int64(manyTimes) {
			times = append(times, nowMs+i)
		}
		new(TimeRounder).Round(len(times), func(row int) *int64 { return &times[row] }, nowMs+manyTimes)
		times = slices.Compact(times)
	}
	require.LessOrEqual(t, times[0], firstMs+time.Minute.Milliseconds())
}
