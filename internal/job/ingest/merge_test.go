package ingest

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

func TestWindowsOfAnySizeMergePartitionsInTheOrderOfTheirTimes(t *testing.T) {
	for seed := range sweep.Seeds(t, 200) {
		random := rand.New(rand.NewPCG(seed, 1))
		logs := make([][]convert.Record, 1+random.IntN(4))
		const total = 60
		for timeMs := range int64(total) {
			p := min(random.IntN(len(logs)), random.IntN(len(logs)))
			logs[p] = append(logs[p], convert.Record{Partition: int32(p), Offset: int64(len(logs[p])), Timestamp: timeMs / 3})
		}
		next := make([]int, len(logs))
		var merged []convert.Record
		for window := 0; len(merged) < total; window++ {
			require.Less(t, window, 10*total, "seed %d makes no progress", seed)
			stretches := make([]stretch, len(logs))
			for p, log := range logs {
				to := min(next[p]+1+random.IntN(8), len(log))
				stretches[p] = stretch{records: log[next[p]:to], hasMore: to < len(log), end: int64(len(log) - random.IntN(2))}
			}
			records, taken := mergeStretches(stretches, timestampOf)
			merged = append(merged, records...)
			for p, count := range taken {
				next[p] += count
			}
		}
		clear(next)
		for i, record := range merged {
			require.Equal(t, int64(i/3), record.Timestamp, "seed %d", seed)
			require.EqualValues(t, next[record.Partition], record.Offset, "seed %d", seed)
			next[record.Partition]++
		}
	}
}
