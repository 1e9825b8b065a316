package supervisor

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
)

type testMetadata struct {
	t    *testing.T
	view *meta.State
}

// apply also checks that [SameOwners] notices every move.
func (m *testMetadata) apply(commands ...meta.Command) {
	earlier := *m
	next, results := m.view.Apply(m.view.Index()+1, meta.Entry{Commands: commands})
	for _, r := range results {
		require.NoError(m.t, r.Err())
	}
	m.view = next
	if SameOwners(earlier.view, next) {
		require.Equal(m.t, earlier.owners(Owner), m.owners(Owner))
		require.Equal(m.t, earlier.owners(OwnerWithSQL), m.owners(OwnerWithSQL))
	}
}

// start registers a process.
func (m *testMetadata) start(id int32, abilities placement.Abilities) {
	m.apply(meta.RegisterNode{Node: id, ExpectedEpoch: -1}, meta.AnnounceLevel{Node: id, Level: meta.LevelCluster})
	if !m.view.Clustered() {
		m.apply(meta.RaiseLevel{Level: meta.LevelCluster, Nodes: []int32{id}})
	}
	node, _ := m.view.Node(id)
	m.apply(placement.AbilityReport{Abilities: abilities, NodeEpoch: node.Epoch}.Commands(m.view, id)...)
	m.apply(meta.RegisterBroker{NodeEpoch: node.Epoch, Broker: meta.Broker{ID: id, Kafka: []string{"h:1"}, Flight: "h:2"}})
}

func (m *testMetadata) report(id int32, abilities placement.Abilities) {
	b, _ := m.view.Broker(id)
	m.apply(placement.AbilityReport{Abilities: abilities, BrokerEpoch: b.Epoch}.Commands(m.view, id)...)
}

func (m *testMetadata) drain(ids string) {
	m.apply(meta.PutKv{Key: placement.AllNodesKey, Value: fmt.Appendf(nil, `{"version":1,"settings":{"tidemark.drained.nodes":%q}}`, ids)})
}

// owners returns the nodes that have any of many jobs.
func (m *testMetadata) owners(owner func(*meta.State, int32, Rank) int32) []int32 {
	nodes := map[int32]bool{}
	for i := range 50 {
		nodes[owner(m.view, 1, IngestionRank(fmt.Sprint("job", i)))] = true
	}
	return slices.Sorted(maps.Keys(nodes))
}

func TestJobsRunOnNodesThatHaveWhatTheyNeedAndAreNotDrained(t *testing.T) {
	m := &testMetadata{t: t, view: meta.Empty()}
	m.start(1, placement.Abilities{SQL: true})
	m.start(2, placement.Abilities{})
	m.start(3, placement.Abilities{})
	require.Equal(t, []int32{1, 2, 3}, m.owners(Owner))
	require.Equal(t, []int32{1}, m.owners(OwnerWithSQL))

	m.drain("1,3")
	require.Equal(t, []int32{2}, m.owners(Owner))
	require.EqualValues(t, 2, Owner(m.view, 1, LowestActiveID))
	require.Equal(t, []int32{1}, m.owners(OwnerWithSQL), "no other node can run them")

	m.report(2, placement.Abilities{SQL: true})
	require.Equal(t, []int32{2}, m.owners(OwnerWithSQL))

	m.apply(placement.StoreReport{FailingSince: 1, Withdrawn: true}.Command(2))
	require.Equal(t, []int32{1, 3}, m.owners(Owner))
	require.Equal(t, []int32{1}, m.owners(OwnerWithSQL))
}
