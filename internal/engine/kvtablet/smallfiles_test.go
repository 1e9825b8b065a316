package kvtablet

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// randomText hardly compresses.
func randomText(random *rand.Rand, size int) string {
	text := make([]byte, size)
	for i := range text {
		text[i] = 'a' + byte(random.IntN(26))
	}
	return string(text)
}

func TestFilesThatDoNotOverlapAreMergedAndRarelyRewritten(t *testing.T) {
	const rowBytes = 4 << 10
	for name, c := range map[string]struct {
		key         func(step int) int
		ingestBytes int
	}{
		"rising in level 0":        {func(step int) int { return step }, minIngestBytes},
		"rising in the last level": {func(step int) int { return step }, 0},
		"rising in both":           {func(step int) int { return step }, rowBytes},
		"falling":                  {func(step int) int { return -step }, rowBytes},
		"two series in turn":       {func(step int) int { return step * (step%2*2 - 1) }, rowBytes},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, "", protocol.Options{})
				r.options.Env.minIngestBytes = c.ingestBytes
				r.options.Env.maxBufferBytes = 16 << 10 // for several levels
				require.NoError(t, r.reopen())
				random, model, written := rand.New(rand.NewPCG(sweep.Seed(t), 1)), map[int]string{}, map[string]file{}
				steps, most := sweep.Count(150, 3000), 0
				for step := range steps {
					key := c.key(step)
					model[key] = fmt.Sprintf("[%d,null,%q]", key, randomText(random, rowBytes/2+random.IntN(rowBytes)))
					r.upsert("k n s", model[key])
					require.NoError(t, r.Trim(t.Context(), r.options.Log.HighWatermark()))
					most = max(most, len(r.tableObjects()))
					for _, f := range r.snapshots.files {
						written[f.key("")] = f
					}
					if step%50 == 49 {
						require.NoError(t, r.reopen())
					}
				}
				writes := float64(tableBytes(slices.Collect(maps.Values(written)))) / float64(steps*rowBytes)
				t.Logf("%d snapshots: at most %d files; a row was uploaded %.1f times", steps, most, writes)
				require.Less(t, most, 2*maxSmallNeighbours)
				require.Less(t, writes, 5.0)
				var want []string
				for _, key := range slices.Sorted(maps.Keys(model)) {
					want = append(want, model[key])
				}
				require.Equal(t, strings.Join(want, " "), r.current())
			})
		})
	}
}

func TestTinyFilesDoNotStayBetweenLargerOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, random := newRig(t, "", protocol.Options{}), rand.New(rand.NewPCG(sweep.Seed(t), 1))
		for step := range 100 {
			size := 10
			if step%12 == 0 {
				size = 100 << 10
			}
			r.upsert("k n s", fmt.Sprintf("[%d,null,%q]", step, randomText(random, size)))
			require.NoError(t, r.Snapshot(t.Context()))
			require.Less(t, len(r.tableObjects()), maxSmallNeighbours)
		}
	})
}

// addFiles writes each key from first to before end to a file of its own, in the last level.
func (r *rig) addFiles(first, end int) {
	r.options.Env.minIngestBytes = 0
	for k := first; k < end; k++ {
		r.upsert("k", fmt.Sprintf("[%d]", k))
		require.NoError(r.t, r.rows.flush(r.t.Context()))
	}
}

func TestAMergeKeepsLaterChangesOfItsFirstAndLastKeyAndOpenScans(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	r.addFiles(0, 20)
	before := r.current()
	scan, err := r.Scan()
	require.NoError(t, err)
	require.NoError(t, r.submit(r.deletion("0")).Wait(t.Context()))
	require.NoError(t, r.rows.flush(t.Context()))
	r.upsert("k n", "[19,1]")
	after := r.current()

	require.NoError(t, r.Trim(t.Context(), r.options.Log.HighWatermark()))
	require.Len(t, r.tableObjects(), 1)
	require.Equal(t, before, strings.Join(r.drain(scan), " "))
	require.NoError(t, r.reopen())
	require.Equal(t, after, r.current())
}

func TestOnlyManySmallFilesAreWorthRewritingALargeOneThatAnUpdateLinksToThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "", protocol.Options{})
		r.options.Env.minIngestBytes = 0
		require.NoError(t, r.submit(wideWrite(-1000, 0, 1, 0)).Wait(t.Context()))
		require.NoError(t, r.rows.flush(t.Context()))
		r.addFiles(0, 20)
		r.upsert("k n", "[-500,1] [20,1]")
		require.NoError(t, r.Snapshot(t.Context()))
		require.Len(t, r.tableObjects(), 22)
		r.addFiles(21, manyFiles+1)
		require.NoError(t, r.Snapshot(t.Context()))
		require.Len(t, r.tableObjects(), 1)
	})
}

func TestLargeFilesAreNeverMergedAgain(t *testing.T) {
	count := func(size uint64) int {
		_, count := mergeableRun(slices.Repeat([]bottomFile{{bytes: size}}, 100))
		return count
	}
	require.Zero(t, count(smallFileBytes))
	require.Equal(t, minMergeFiles, count(smallFileBytes-1))
}
