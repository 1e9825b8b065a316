package meta

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestTreeDiffYieldsExactlyTheKeysThatDiffer(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		edited := func(tr tree[int, int]) tree[int, int] {
			for _, n := range rapid.SliceOfN(rapid.IntRange(0, 299), 0, 80).Draw(t, "edits") {
				if key, value := n/3, n%3; value == 0 {
					tr = treeRemove(tr, key)
				} else {
					tr = treeSet(tr, key, value)
				}
			}
			return tr
		}
		base := edited(tree[int, int]{})
		a, b := edited(base), edited(base)
		inA, inB := contents(a), contents(b)
		differing := maps.Clone(inA)
		maps.Copy(differing, inB)
		maps.DeleteFunc(differing, func(key, _ int) bool { return inA[key] == inB[key] })
		require.Equal(t, slices.Sorted(maps.Keys(differing)), slices.Collect(treeDiff(a, b, identical)))
	})
}

func TestTreeDiffComparesFewValuesOfLargeTrees(t *testing.T) {
	var before tree[int, int]
	for key := range 10_000 {
		before = treeSet(before, 2*key, 1)
	}
	after := treeRemove(treeSet(treeSet(before, 777, 1), 12_000, 2), 18_000)
	compared := 0
	counting := func(a, b int) bool {
		compared++
		return a == b
	}
	require.Equal(t, []int{777, 12_000, 18_000}, slices.Collect(treeDiff(before, after, counting)))
	require.Less(t, compared, 200)
}
