package placement_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
)

func TestPartitionsCreatedWithoutARackAreCountedOnceItIsBack(t *testing.T) {
	m := newMetadata(4, 3) // nodes 1 and 4 share a rack
	m.setState(3, meta.BrokerStopped)
	m.createTopic(1, 12, 3)
	require.Zero(t, placement.SharingRacks(m.State), "no node could take a replica")
	m.register(3, "0")
	m.setState(3, meta.BrokerActive)
	require.Equal(t, 12, placement.SharingRacks(m.State))
	m.apply(change(placement.Reassign(first(m.State), []int32{1, 2, 3})))
	require.Equal(t, 11, placement.SharingRacks(m.State))
}

func TestRebalanceSpreadsEveryPartitionAsFarAsTheRunningNodesAllow(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		racks := placement.Racks{Of: map[int32]string{}}
		var nodes []int32
		for id := range int32(rapid.IntRange(1, 9).Draw(t, "nodes")) {
			nodes = append(nodes, id)
			racks.Of[id] = fmt.Sprint(rapid.IntRange(0, 3).Draw(t, "rack"))
			if rapid.IntRange(0, 4).Draw(t, "state") < 4 {
				racks.Usable = append(racks.Usable, id)
			}
		}
		current := make([][]int32, rapid.IntRange(1, 30).Draw(t, "partitions"))
		for i := range current {
			current[i] = rapid.Permutation(nodes).Draw(t, "order")[:rapid.IntRange(1, min(5, len(nodes))).Draw(t, "replicas")]
		}
		pairsInOneRack := func(list []int32) (pairs int) {
			for i, a := range list {
				for _, b := range list[:i] {
					require.NotEqual(t, a, b)
					if racks.Of[a] == racks.Of[b] {
						pairs++
					}
				}
			}
			return pairs
		}

		next := placement.Rebalance(racks, current)
		for i, list := range next {
			require.Len(t, list, len(current[i]))
			// The best list keeps the replicas on nodes that are down, and has any usable nodes beside them.
			kept := slices.DeleteFunc(slices.Clone(current[i]), func(n int32) bool { return slices.Contains(racks.Usable, n) })
			fewest := pairsInOneRack(current[i])
			for choice := range 1 << len(racks.Usable) {
				candidate := slices.Clone(kept)
				for bit, node := range racks.Usable {
					if choice>>bit&1 == 1 {
						candidate = append(candidate, node)
					}
				}
				if len(candidate) == len(list) {
					fewest = min(fewest, pairsInOneRack(candidate))
				}
			}
			require.Subset(t, list, kept)
			require.Equal(t, fewest, pairsInOneRack(list), "%v became %v", current[i], list)
			require.Equal(t, fewest < pairsInOneRack(current[i]), racks.CanSpread(current[i]))
		}
		require.Equal(t, next, placement.Rebalance(racks, next))
	})
}
