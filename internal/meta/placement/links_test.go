package placement_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
)

func newLinkedNodes(nodes int32) *metadata {
	m := newMetadata(nodes, 1)
	m.apply(meta.AnnounceLevel{Node: 1, Level: meta.LevelRelease080}, meta.RaiseLevel{Level: meta.LevelRelease080, Nodes: []int32{1}})
	return m
}

func (m *metadata) reportLink(from, to int32, isBroken bool) {
	reporter, _ := m.Broker(from)
	target, _ := m.Broker(to)
	m.apply(placement.Link{From: from, To: to, FromEpoch: reporter.Epoch, ToEpoch: target.Epoch}.Report(m.State, isBroken)...)
}

func (m *metadata) excluded(dead ...int32) []int32 {
	live := map[int32]meta.Live{}
	for b := range m.Brokers() {
		if !slices.Contains(dead, b.ID) {
			live[b.ID] = meta.Live{}
		}
	}
	return placement.Excluded(m.State, live)
}

func TestOneEndOfABrokenLinkIsExcludedUntilItIsRepaired(t *testing.T) {
	m := newLinkedNodes(3)
	m.reportLink(2, 1, true)
	require.Equal(t, []int32{1}, m.excluded())
	m.setState(1, meta.BrokerFenced)
	m.reportLink(1, 2, true)
	m.reportLink(2, 1, false)
	require.Equal(t, []int32{1}, m.excluded(), "the choice stays")
	require.Empty(t, m.excluded(2), "the other end has died")
	m.register(2, "0")
	require.Empty(t, m.excluded(), "the report was about an earlier process")
}

func TestTheNodeWithTheOnlyReplicaOfAPartitionIsKept(t *testing.T) {
	for _, step := range []int32{0, 1} {
		m := newLinkedNodes(3)
		m.createTopic(1, 1, 1)
		holder := first(m.State).Leader
		other := (holder+step)%3 + 1
		m.reportLink(holder, other, true)
		m.reportLink(other, holder, true)
		require.Equal(t, []int32{other}, m.excluded())
	}
}

func TestExclusionsAmongFiveNodesAreStableAndLeaveAConnectedMajority(t *testing.T) {
	var pairs [][2]int32
	for x := int32(1); x <= 5; x++ {
		for y := x + 1; y <= 5; y++ {
			pairs = append(pairs, [2]int32{x, y})
		}
	}
	whole := newLinkedNodes(5)
	for broken := 1; broken < 1<<len(pairs); broken++ {
		m := &metadata{whole.State}
		for i, pair := range pairs {
			m.reportLink(pair[0], pair[1], broken&(1<<i) != 0)
		}
		links := placement.BrokenLinks(m.State)
		cures := func(nodes ...int32) bool {
			return !slices.ContainsFunc(links, func(l placement.Link) bool { return !slices.ContainsFunc(nodes, l.Touches) })
		}
		isCurable := slices.ContainsFunc(pairs, func(pair [2]int32) bool { return cures(pair[:]...) })
		excluded := m.excluded()
		require.LessOrEqual(t, len(excluded), 2, links)
		require.Equal(t, isCurable, cures(excluded...), links)
		require.Equal(t, isCurable, len(excluded) > 0, links)
		for _, node := range excluded {
			m.setState(node, meta.BrokerFenced)
		}
		require.Equal(t, excluded, m.excluded(), links)
	}
}

func TestLinksThatHealInAnyOrderFenceNoFurtherNode(t *testing.T) {
	cut := newLinkedNodes(7)
	var pairs [][2]int32
	for _, x := range []int32{1, 2, 3} {
		for _, y := range []int32{4, 5} {
			pairs = append(pairs, [2]int32{x, y})
			cut.reportLink(x, y, true)
		}
	}
	fenced := cut.excluded()
	require.Equal(t, []int32{4, 5}, fenced)
	for _, node := range fenced {
		cut.setState(node, meta.BrokerFenced)
	}
	for healed := range 1 << len(pairs) {
		m := &metadata{cut.State}
		for i, pair := range pairs {
			m.reportLink(pair[0], pair[1], healed&(1<<i) == 0)
		}
		require.Subset(t, fenced, m.excluded(), placement.BrokenLinks(m.State))
	}
}

func TestANodeThatLosesASecondPeerTakesThePlaceOfTheFirst(t *testing.T) {
	m := newLinkedNodes(5)
	m.reportLink(1, 2, true)
	m.setState(2, meta.BrokerFenced)
	m.reportLink(1, 3, true)
	require.Equal(t, []int32{1}, m.excluded())
	m.setState(1, meta.BrokerFenced)
	require.Equal(t, []int32{1}, m.excluded())
}

func TestTheProbesOfANodeAreBounded(t *testing.T) {
	require.Equal(t, placement.MinProbeInterval, placement.ProbeInterval(newLinkedNodes(9).State))
	for _, nodes := range []int32{1, 3, 10, 50} {
		perSecond := float64(nodes-1) / placement.ProbeInterval(newLinkedNodes(nodes).State).Seconds()
		require.LessOrEqual(t, perSecond, 16.0)
	}
}
