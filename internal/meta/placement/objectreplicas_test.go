package placement_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
)

func TestAnObjectPartitionListsItsFactorOfNodesWithThoseOfTheLeadersRackFirst(t *testing.T) {
	m := newMetadata(6, 3) // the racks are 1 and 4, 2 and 5, 3 and 6
	m.setState(6, meta.BrokerFenced)
	type nodes = []int32
	for name, c := range map[string]struct {
		leader             int32
		assigned, drained  nodes
		factor             int
		replicas, removing nodes
	}{
		"its rack":             {leader: 4, factor: 2, replicas: nodes{4, 1}},
		"then the next nodes":  {leader: 2, factor: 4, replicas: nodes{2, 5, 3, 4}},
		"running nodes first":  {leader: 3, factor: 2, replicas: nodes{3, 4}},
		"more than there are":  {leader: 1, factor: 9, drained: nodes{4}, replicas: nodes{1, 2, 3, 5, 6, 4}},
		"no leader":            {leader: -1, factor: 2, replicas: nodes{1, 2}},
		"as assigned":          {leader: 2, factor: 3, assigned: nodes{6, 2}, replicas: nodes{6, 2}},
		"a leader that leaves": {leader: 1, factor: 3, assigned: nodes{2, 3}, replicas: nodes{2, 3, 1}, removing: nodes{1}},
		"drained or removed":   {leader: 3, assigned: nodes{9, 2, 3}, drained: nodes{2}, replicas: nodes{3, 4, 5}},
	} {
		replicas, removing := placement.NewObjectReplicas(m.State, c.drained).List(c.leader, c.assigned, c.factor)
		require.Equal(t, c.replicas, replicas, name)
		require.Equal(t, c.removing, removing, name)
	}
}

func TestTheDefaultFactorOfObjectTopicsFitsIntoEveryRack(t *testing.T) {
	require.EqualValues(t, 1, placement.DefaultObjectFactor(newMetadata(5, 3).State, 3, false))
	m := newMetadata(6, 3)
	require.EqualValues(t, 2, placement.DefaultObjectFactor(m.State, 3, false))
	for id := int32(1); id <= 6; id++ {
		m.register(id, "")
	}
	require.EqualValues(t, 3, placement.DefaultObjectFactor(m.State, 3, false))
}

func TestARelayedTopicListsANodeOfEveryRackFirst(t *testing.T) {
	m := newMetadata(6, 3)
	for i, rack := range []string{"a", "a", "b", "b", "c", "c"} {
		m.register(int32(i+1), rack)
	}
	choice := placement.NewObjectReplicas(m.State, nil)
	choice.Relayed = true
	for leader, want := range map[int32][]int32{1: {1, 3, 5, 2}, 2: {2, 4, 6, 3}, 4: {4, 6, 2, 5}} {
		replicas, _ := choice.List(leader, nil, 4)
		require.Equal(t, want, replicas)
	}
	require.EqualValues(t, 3, placement.DefaultObjectFactor(m.State, 1, true))
}
