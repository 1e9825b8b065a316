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

func TestOnlyAnOlderChangeInAnotherPartitionIsOutdated(t *testing.T) {
	last := lastChange{partition: 1, order: convert.Order{TimeMs: 20, Position: 200}, timeMs: 50}
	for name, c := range map[string]struct {
		next lastChange
		want bool
	}{
		"older":                      {lastChange{order: convert.Order{TimeMs: 10, Position: 100}, timeMs: 60}, true},
		"older within a millisecond": {lastChange{order: convert.Order{TimeMs: 20, Position: 100}}, true},
		"newer":                      {lastChange{order: convert.Order{TimeMs: 30, Position: 300}, timeMs: 40}, false},
		"sent again":                 {lastChange{partition: 1, order: convert.Order{TimeMs: 10, Position: 100}}, false},
		"after a snapshot's row":     {lastChange{order: convert.Order{TimeMs: 10, Position: 300}}, false},
		"after a restore":            {lastChange{order: convert.Order{TimeMs: 30, Position: 1}}, false},
		"flattened and older":        {lastChange{timeMs: 49}, true},
		"flattened and as old":       {lastChange{timeMs: 50}, false},
	} {
		require.Equal(t, c.want, last.outdates(c.next), name)
	}
}
