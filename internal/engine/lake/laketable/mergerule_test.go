package laketable

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// simulatedBucket merges sizes by a rule, and counts the rewrites of each run itself.
type simulatedBucket struct {
	rule     mergeRule
	runs     []mergeInput // after the last full one
	final    []mergeInput // the others
	rewrites []int
	most     int
}

// add keeps a share of the bytes in each merge, as compression or deletes do.
func (b *simulatedBucket) add(size int64, share float64) {
	b.runs = append(b.runs, mergeInput{size: size})
	b.rewrites = append(b.rewrites, 0)
	for i := 0; i < len(b.runs); i++ {
		end := i + b.rule.leading(b.runs[i:])
		if end == i {
			continue
		}
		merged := mergeInput{merges: b.rule.mergesAfter(b.runs[i:end])}
		for _, r := range b.runs[i:end] {
			merged.size += int64(share * float64(r.size))
		}
		b.runs = slices.Replace(b.runs, i, end, merged)
		b.rewrites = slices.Replace(b.rewrites, i, end, slices.Max(b.rewrites[i:end])+1)
		b.most = max(b.most, b.rewrites[i])
		i = -1
	}
	for i, r := range slices.Backward(b.runs) {
		if r.size >= b.rule.target/2 {
			b.final = append(b.final, b.runs[:i+1]...)
			b.runs = b.runs[i+1:]
			b.rewrites = b.rewrites[i+1:]
			break
		}
	}
}

func TestNoSortedRowIsMergedMoreThanFiveTimesAndFewRunsAreNotFull(t *testing.T) {
	const smallest = 512 << 10 // two of which make a merge that counts
	most := 0
	for seed := range uint64(48) {
		random := rand.New(rand.NewPCG(8, seed))
		def := []Definition{{}, {Expires: true}, {PrimaryKey: []string{"k"}}}[seed%3]
		b := simulatedBucket{rule: sortedRule(defaultFileBytes, def)}
		spread := []float64{1, 4, 100}[random.IntN(3)]
		share := []float64{1, 0.8}[random.IntN(2)]
		idleEvery := []int{1, 20, math.MaxInt}[random.IntN(3)]
		for range 5000 {
			b.rule.idle = random.IntN(idleEvery) == 0
			b.add(int64(smallest*math.Pow(spread, random.Float64())), share)
			if len(b.runs) > 30 {
				t.Fatalf("seed %d leaves the runs %v", seed, b.runs)
			}
		}
		var bytes int64
		for _, r := range b.final {
			bytes += r.size
		}
		require.Greater(t, bytes/int64(len(b.final)), b.rule.target/2, "the mean size of old runs with seed %d", seed)
		most = max(most, b.most)
	}
	require.Equal(t, 5, most)
}

func TestSortedRunsThatAreTinyOrShrinkDoNotPileUp(t *testing.T) {
	for size, share := range map[int64]float64{100: 1, 5000: 0.9, 1 << 20: 0.2} {
		b := simulatedBucket{rule: sortedRule(defaultFileBytes, Definition{})}
		for range 20_000 {
			b.add(size, share)
			if len(b.runs) > 30 {
				t.Fatalf("rounds of %d bytes leave the runs %v", size, b.runs)
			}
		}
	}
}
