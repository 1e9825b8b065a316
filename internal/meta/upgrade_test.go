package meta_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
)

func joinAlone(t *testing.T) (*meta.Log, *meta.Member) {
	log, err := meta.Open(t.Context(), metatest.NewMemory("c").Join(), meta.Options{Node: 1})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, log.Close()) })
	member, err := meta.Join(t.Context(), log, meta.MemberOptions{Node: 1})
	require.NoError(t, err)
	t.Cleanup(member.Close)
	return log, member
}

func TestSingleNodeUpgradesWithoutBecomingACluster(t *testing.T) {
	log, member := joinAlone(t)
	require.NoError(t, member.Upgrade(t.Context()))
	for _, clustered := range []bool{false, true} {
		decoded, err := meta.DecodeSnapshot(log.View().EncodeSnapshot())
		require.NoError(t, err)
		for _, s := range []*meta.State{log.View(), decoded} {
			require.Equal(t, meta.NewestLevel, s.Level())
			require.Equal(t, clustered, s.Clustered())
		}
		require.NoError(t, member.RaiseLevel(t.Context(), meta.LevelCluster))
	}
}

func TestUpgradeWaitsForAnOlderBrokerThatIsDown(t *testing.T) {
	log, member := joinAlone(t)
	do := func(c meta.Command) meta.Result {
		r, err := log.Do(t.Context(), c)
		require.NoError(t, err)
		return r
	}
	require.NoError(t, member.RaiseLevel(t.Context(), meta.LevelCluster))
	node := do(meta.RegisterNode{Node: 2, ExpectedEpoch: -1})
	do(meta.AnnounceLevel{Node: 2, Level: meta.LevelCluster, Build: "old"})
	broker := do(meta.RegisterBroker{NodeEpoch: int64(node.ID), Broker: meta.Broker{ID: 2, Kafka: []string{"b:1"}}})
	require.ErrorContains(t, member.Upgrade(t.Context()), `node 2 runs "old"`)
	require.Equal(t, meta.LevelCluster, log.View().Level())

	do(meta.SetBrokerState{Node: 2, Epoch: broker.ID, State: meta.BrokerStopped})
	do(meta.UnregisterBroker{Node: 2})
	require.NoError(t, member.Upgrade(t.Context()))
	require.Equal(t, meta.NewestLevel, log.View().Level())
	require.True(t, log.View().Clustered())
}
