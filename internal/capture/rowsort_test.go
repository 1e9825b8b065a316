package capture

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/vfs"
)

func TestEqualRowsAreCountedAcrossTheRunsOfASort(t *testing.T) {
	t.Parallel()
	for _, dir := range []string{"", t.TempDir()} {
		for _, rows := range []int{0, 1, 5000} {
			s := rowSort{dir: dir, memoryBytes: 64 << 10}
			t.Cleanup(s.close)
			random := rand.New(rand.NewPCG(1, 2))
			counts := map[string]int64{}
			for range rows {
				hash := fmt.Sprintf("%032x", random.IntN(1+random.IntN(2000)))
				counts[hash]++
				require.NoError(t, s.add([]byte(hash), []byte("row "+hash)))
			}
			require.NoError(t, s.finish())
			for _, hash := range slices.Sorted(maps.Keys(counts)) {
				got, err := s.next()
				require.NoError(t, err)
				require.Equal(t, equalRows{hash: hash, row: []byte("row " + hash), count: counts[hash]}, got)
			}
			require.True(t, s.isDone())
			require.Equal(t, dir != "" && rows > 1, s.fileBytes > 0)
		}
	}
}

func TestASortLeavesRoomOnTheDiskAndNoFile(t *testing.T) {
	t.Parallel()
	_, knowsFreeSpace := vfs.OS().(vfs.SpaceReporter)
	s := rowSort{dir: t.TempDir(), reserveBytes: math.MaxInt64}
	defer s.close()
	err := s.add(fmt.Appendf(nil, "%032x", 1), []byte("row"))
	require.Equal(t, knowsFreeSpace, err != nil, "%v", err)
	files, err := os.ReadDir(s.dir)
	require.NoError(t, err)
	require.Empty(t, files)
}
