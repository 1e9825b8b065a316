package extsort

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/vfs"
)

func TestEqualKeysAreCombinedAcrossTheRunsOfASort(t *testing.T) {
	t.Parallel()
	for _, dir := range []string{"", t.TempDir()} {
		for _, records := range []int{0, 1, 5000} {
			s := Sorter{Dir: dir, MemoryBytes: 32 << 10, ReserveBytes: 1, Combine: func(a, b int64) int64 { return a + b }}
			t.Cleanup(s.Close)
			random := rand.New(rand.NewPCG(1, 2))
			counts := map[string]int64{}
			for range records {
				digits := strconv.FormatInt(1+random.Int64N(1+random.Int64N(4000)), 2)
				key := strings.ReplaceAll(digits[1:], "0", "\x00") // so that some are empty, or differ only in their length
				counts[key]++
				require.NoError(t, s.Add(Record{Key: []byte(key), Value: []byte("row " + key), Number: 1}))
			}
			require.NoError(t, s.Finish())
			for _, key := range slices.Sorted(maps.Keys(counts)) {
				got, err := s.Next()
				require.NoError(t, err)
				require.Equal(t, []any{key, "row " + key, counts[key]}, []any{string(got.Key), string(got.Value), got.Number})
			}
			require.True(t, s.IsDone())
			require.Equal(t, dir != "" && records > 1, s.fileBytes > 0)
		}
	}
}

func TestASortLeavesRoomOnTheDiskAndNoFile(t *testing.T) {
	t.Parallel()
	_, knowsFreeSpace := vfs.OS().(vfs.SpaceReporter)
	s := Sorter{Dir: t.TempDir(), ReserveBytes: math.MaxInt64}
	defer s.Close()
	err := s.Add(Record{Key: []byte("key")})
	require.Equal(t, knowsFreeSpace, err != nil, "%v", err)
	files, err := os.ReadDir(s.Dir)
	require.NoError(t, err)
	require.Empty(t, files)
}

func TestGroupsAreReadInOrderAndIndependently(t *testing.T) {
	t.Parallel()
	for _, dir := range []string{"", t.TempDir()} {
		s := Sorter{Dir: dir, MemoryBytes: 16 << 10, ReserveBytes: 1}
		t.Cleanup(s.Close)
		const records = 6000
		keyOf := func(n int) []byte { return fmt.Appendf(nil, "%c%05d", 'a'+n%3, n) }
		for _, n := range rand.New(rand.NewPCG(1, 2)).Perm(records) {
			require.NoError(t, s.Add(Record{Key: keyOf(n), Value: []byte(strconv.Itoa(n * n)), Number: int64(n)}))
		}
		require.NoError(t, s.Finish())
		groups, err := s.Groups(1)
		require.NoError(t, err)
		opened := map[string]*Sorter{}
		for prefix, g := range groups {
			opened[prefix], err = g.Open()
			require.NoError(t, err)
		}
		for n := range records {
			got, err := opened[string(keyOf(n)[:1])].Next()
			require.NoError(t, err)
			require.Equal(t, Record{Key: keyOf(n), Value: []byte(strconv.Itoa(n * n)), Number: int64(n)}, got)
		}
		require.True(t, opened["a"].IsDone())
	}
}
