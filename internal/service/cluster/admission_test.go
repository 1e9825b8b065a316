package cluster

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
)

func apply(t *testing.T, s *meta.State, commands ...meta.Command) *meta.State {
	next, results := s.Apply(s.Index()+1, meta.Entry{Commands: commands})
	for _, r := range results {
		require.NoError(t, r.Err())
	}
	return next
}

// clusterOfOne returns a cluster of node 1, which advertises first:9092.
func clusterOfOne(t *testing.T, store meta.StoreKind) *meta.State {
	s := apply(t, meta.Empty(), meta.RegisterNode{Node: 1, ExpectedEpoch: -1}, meta.AnnounceLevel{Node: 1, Level: meta.LevelCluster},
		meta.RaiseLevel{Level: meta.LevelCluster, Nodes: []int32{1}})
	return apply(t, s, meta.RegisterBroker{NodeEpoch: 1, Broker: meta.Broker{ID: 1, Store: store, Kafka: []string{"first:9092"}}})
}

func TestASecondNodeIsRefusedIfEitherStoreIsALocalDirectory(t *testing.T) {
	for _, c := range []struct {
		first, second meta.StoreKind
		blamed        int
	}{
		{meta.StoreShared, meta.StoreShared, 0},
		{meta.StoreNone, meta.StoreNone, 0},
		{meta.StoreLocal, meta.StoreShared, 1},
		{meta.StoreShared, meta.StoreLocal, 2},
	} {
		view := clusterOfOne(t, c.first)
		require.NoError(t, checkStores(view, 1, c.first), "a single node may have any store")
		err := checkStores(view, 2, c.second)
		if c.blamed == 0 {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, fmt.Sprintf("node %d uses a local directory", c.blamed))
		}
	}
}

func TestAnAddressIsRefusedOnlyWhileAnotherLiveNodeAdvertisesIt(t *testing.T) {
	view := clusterOfOne(t, meta.StoreShared)
	require.ErrorContains(t, checkAddress(view, 2, "first:9092"), "node 1 advertises first:9092 too")
	require.NoError(t, checkAddress(view, 2, "second:9092"))
	require.NoError(t, checkAddress(view, 1, "first:9092"))

	first, _ := view.Broker(1)
	view = apply(t, view, meta.SetBrokerState{Node: 1, Epoch: first.Epoch, State: meta.BrokerStopped})
	require.NoError(t, checkAddress(view, 2, "first:9092"))
}

func TestAMemberMayRestartWithALocalDirectoryThatNoNodeHasUsed(t *testing.T) {
	register := func(view *meta.State, store meta.StoreKind) *meta.State {
		return apply(t, view, meta.RegisterBroker{NodeEpoch: 1, Broker: meta.Broker{ID: 2, Store: store, Kafka: []string{"second:9092"}}})
	}
	view := register(apply(t, clusterOfOne(t, meta.StoreLocal), meta.RegisterNode{Node: 2, ExpectedEpoch: -1}), meta.StoreLocal)
	require.NoError(t, checkStores(view, 2, meta.StoreLocal))
	require.ErrorContains(t, checkStores(view, 3, meta.StoreLocal), "node 3 uses a local directory")

	require.NoError(t, checkStores(view, 2, meta.StoreShared))
	view = register(view, meta.StoreShared)
	require.NoError(t, checkStores(view, 1, meta.StoreLocal))
	require.NoError(t, checkStores(view, 1, meta.StoreShared))
	require.ErrorContains(t, checkStores(view, 2, meta.StoreLocal), "node 2 uses a local directory")
}
