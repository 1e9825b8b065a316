package logtablet

import (
	"math/bits"
	"testing"

	"github.com/stretchr/testify/require"
)

// searchedBlocks searches a log with a batch for each offset, and returns how many probes that took, and in how many blocks.
func searchedBlocks(t *testing.T, batches, blockBatches, target int64, timeOf func(offset int64) int64) (probes, blocks int) {
	s := timeSearch{wantedMs: timeOf(target), lowMs: timeOf(0), highMs: timeOf(batches - 1)}
	seen := map[int64]bool{}
	for low, high := int64(0), batches; low < high; probes++ {
		at := s.next(low, high)
		require.True(t, low <= at && at < high, "%d is outside [%d, %d)", at, low, high)
		seen[at/blockBatches] = true
		if ms := timeOf(at); ms >= s.wantedMs {
			high, s.highMs = at, ms
		} else {
			low, s.lowMs = at+1, ms
		}
	}
	return probes, len(seen)
}

func TestTheSearchForATimeReadsFewBlocksOfASteadyLog(t *testing.T) {
	const batches, blockBatches = 100_000, 100 // a binary search reads ten blocks
	steady := func(offset int64) int64 { return 1000 + 10*offset + offset*offset%7 }
	for target := int64(0); target < batches; target += 997 {
		_, blocks := searchedBlocks(t, batches, blockBatches, target, steady)
		require.LessOrEqual(t, blocks, 4, target)
	}
}

func TestTheSearchForATimeTakesAtMostTwoProbesMoreThanHalving(t *testing.T) {
	const batches = 100_000
	for name, timeOf := range map[string]func(int64) int64{
		"a long pause": func(offset int64) int64 { return 1000 + offset + offset/(batches-1)*1e12 },
		"an old batch": func(offset int64) int64 { return 1000 + offset + min(offset, 1)*1e12 },
		"bursts":       func(offset int64) int64 { return 1000 + offset/50 + offset/7000*1e7 },
		"ever slower":  func(offset int64) int64 { return 1000 + offset*offset*offset },
		"one time":     func(int64) int64 { return 1000 },
	} {
		for target := int64(0); target < batches; target += 997 {
			probes, _ := searchedBlocks(t, batches, 1, target, timeOf)
			require.LessOrEqual(t, probes, bits.Len(batches)+2, "%s: %d", name, target)
		}
	}
}
