package placement_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
)

// metadata is a metadata log without a backend.
type metadata struct{ *meta.State }

func newMetadata(nodes, racks int32) *metadata {
	m := &metadata{meta.Empty()}
	for id := int32(1); id <= nodes; id++ {
		m.apply(meta.RegisterNode{Node: id, ExpectedEpoch: -1}, meta.AnnounceLevel{Node: id, Level: meta.LevelCluster},
			meta.RaiseLevel{Level: meta.LevelCluster, Nodes: []int32{id}})
		m.register(id, fmt.Sprint(id%racks))
	}
	m.apply(meta.AnnounceLevel{Node: 1, Level: meta.LevelRecovery}, meta.RaiseLevel{Level: meta.LevelRecovery, Nodes: []int32{1}})
	return m
}

func (m *metadata) apply(commands ...meta.Command) (results []meta.Result) {
	m.State, results = m.Apply(m.Index()+1, meta.Entry{Commands: commands})
	return results
}

func (m *metadata) register(id int32, rack string) uint64 {
	return m.apply(meta.RegisterBroker{NodeEpoch: 1, Broker: meta.Broker{ID: id, Rack: rack, Kafka: []string{"h:1"}}})[0].ID
}

func (m *metadata) setState(id int32, state meta.BrokerState) {
	b, _ := m.Broker(id)
	m.apply(meta.SetBrokerState{Node: id, Epoch: b.Epoch, State: state})
}

func topicID(n byte) meta.TopicID { return meta.TopicID{n} }

func (m *metadata) createTopic(n byte, partitions int32, replicas int16) meta.Command {
	lists, _ := placement.Place(m.State, nil, partitions, replicas)
	c := meta.PlacePartitions{ID: topicID(n), Name: fmt.Sprint("t", n)}
	for _, list := range lists {
		a, _ := placement.Initial(m.State, list, replicas)
		c.Assignments = append(c.Assignments, a)
	}
	m.apply(c)
	return c
}

// first returns the assignment of the first partition of topic 1, and change replaces it.
func first(view *meta.State) meta.Assignment {
	t, _ := view.TopicByID(topicID(1))
	return t.Assignment(0)
}

func change(a meta.Assignment) meta.Command {
	return meta.ChangePartitions{ID: topicID(1), Changes: []meta.PartitionChange{{Assignment: a}}}
}

func spread(counts map[int32]int) int {
	values := slices.Collect(maps.Values(counts))
	return slices.Max(values) - slices.Min(values)
}

func TestHundredNodesWithHundredThousandPartitionsStayWithinEtcdLimits(t *testing.T) {
	size := func(commands ...meta.Command) (total int) {
		for _, c := range commands {
			encoded, err := meta.Entry{Commands: []meta.Command{c}}.Encode()
			require.NoError(t, err)
			require.Less(t, len(encoded), 1<<20, "an entry holds 1 MiB, and a request to etcd 1.5 MiB")
			total += len(encoded)
		}
		return total
	}
	m := newMetadata(100, 4)
	for n := range byte(10) {
		size(m.createTopic(n+1, 10_000, 3))
	}
	count := func() (leaders, replicas map[int32]int) {
		leaders, replicas = map[int32]int{}, map[int32]int{}
		for topic := range m.Topics() {
			for _, a := range topic.Assignments() {
				leaders[m.Leader(a)]++
				for i, node := range a.Replicas {
					replicas[node]++
					if node%4 == a.Replicas[(i+1)%3]%4 {
						t.Fatalf("%v share a rack", a.Replicas)
					}
				}
			}
		}
		return leaders, replicas
	}
	leaders, replicas := count()
	require.EqualValues(t, 100_000, m.PartitionCount())
	require.Zero(t, spread(leaders))
	require.Less(t, spread(replicas), 10)

	m.setState(1, meta.BrokerFenced)
	plan := placement.Plan(m.State, placement.Policy{})
	oneNode := size(plan...)
	require.Less(t, oneNode, 100<<10)
	m.apply(plan...)
	leaders, _ = count()
	require.Len(t, leaders, 99)
	require.Less(t, spread(leaders), 100, "many nodes share the failed one's load")

	for id := int32(5); id <= 100; id += 4 {
		m.setState(id, meta.BrokerFenced)
	}
	plan = placement.Plan(m.State, placement.Policy{})
	m.apply(plan...)
	leaders, _ = count()
	require.Len(t, leaders, 75)
	require.Empty(t, placement.Plan(m.State, placement.Policy{}))
	snapshot := len(m.EncodeSnapshot())
	require.Less(t, snapshot, 8<<20)
	t.Logf("elections after a node: %d bytes, after a rack: %d; snapshot: %d", oneNode, size(plan...), snapshot)
}

func TestReplicasThatMayHaveLostTheirTailElectTheLongestOfAll(t *testing.T) {
	m := newMetadata(3, 1)
	m.createTopic(1, 1, 3)
	for _, id := range []int32{1, 2, 3} {
		m.setState(id, meta.BrokerStopped)
	}
	for _, end := range []meta.LogEnd{{Node: 1, Offset: 5}, {Node: 2, Offset: 9}, {Node: 3, Offset: 7}} {
		m.apply(placement.Plan(m.State, placement.Policy{})...)
		require.EqualValues(t, -1, first(m.State).Leader)
		a, _ := placement.WithLoss(first(m.State), end.Node, placement.PossibleLoss)
		end.BrokerEpoch = m.register(end.Node, "")
		a, _ = placement.WithLogEnd(a, end)
		m.apply(change(a))
	}
	m.apply(placement.Plan(m.State, placement.Policy{})...)
	require.EqualValues(t, 2, m.Leader(first(m.State)))
	require.Equal(t, []int32{2}, first(m.State).InSync)
}

func TestRebalanceEvensOutNodesAndKeepsRacksApart(t *testing.T) {
	racks := placement.Racks{Of: map[int32]string{1: "a", 2: "b", 3: "a", 4: "b"}, Usable: []int32{1, 2, 3, 4}}
	next := placement.Rebalance(racks, slices.Repeat([][]int32{placement.Extend(racks, []int32{1}, 2)}, 20))
	leaders, replicas := map[int32]int{}, map[int32]int{}
	for _, list := range next {
		require.NotEqual(t, racks.Of[list[0]], racks.Of[list[1]])
		leaders[list[0]]++
		replicas[list[0]]++
		replicas[list[1]]++
	}
	require.Equal(t, map[int32]int{1: 10, 2: 10, 3: 10, 4: 10}, replicas)
	require.Equal(t, map[int32]int{1: 5, 2: 5, 3: 5, 4: 5}, leaders)
	require.Equal(t, next, placement.Rebalance(racks, next))
}

func TestTheLongestLogDoesNotDependOnReplicaOrder(t *testing.T) {
	m := newMetadata(3, 1)
	ends := []meta.LogEnd{{Node: 1, LeaderEpoch: 2, Offset: 10}, {Node: 2, LeaderEpoch: -1, Offset: 20}, {Node: 3, LeaderEpoch: 1, Offset: 30}}
	for i := range ends {
		b, _ := m.Broker(ends[i].Node)
		ends[i].BrokerEpoch = b.Epoch
	}
	for _, order := range [][]int32{{1, 2, 3}, {1, 3, 2}, {2, 1, 3}, {2, 3, 1}, {3, 1, 2}, {3, 2, 1}} {
		a, ok := placement.ElectUnclean(m.State, meta.Assignment{Leader: -1, Replicas: order, LogEnds: ends})
		require.True(t, ok)
		require.EqualValues(t, 2, a.Leader, "%v: node 3 diverged, and node 1 lacks committed offsets", order)
	}
}
