package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
)

func TestSevenNodesInThreeRacksOutliveARackAndItsLinks(t *testing.T) {
	racks := [][]int32{{1, 4, 7}, {2, 5}, {3, 6}}
	o := Options{Size: 7, Racks: true, Args: []string{"--broker.session.timeout.ms=5s"}} // seven nodes may share two cores
	onNetworkWith(t, o, func(w networkWorkload) {
		w.separateRacks(racks[1], racks[2])
		w.loseRack(racks[2], slices.Concat(racks[0], racks[1]))
	})
}

func inactive(s *clusterstatus.Status) (nodes []int32) {
	for _, n := range s.Nodes {
		if !n.Active() {
			nodes = append(nodes, n.ID)
		}
	}
	return nodes
}

// awaitSparing waits for a state as node 1 sees it, and checks that meanwhile no nodes are fenced but the given ones.
func (w networkWorkload) awaitSparing(mayBeFenced []int32, isReached func(*clusterstatus.Status) bool) *clusterstatus.Status {
	w.t.Helper()
	status, err := w.Nodes[0].Await(w.ctx, func(s *clusterstatus.Status) bool {
		require.Subset(w.t, mayBeFenced, inactive(s), "a healthy node was fenced; broken links: %v", s.BrokenLinks)
		return isReached(s)
	})
	w.must(err)
	return status
}

func isWhole(s *clusterstatus.Status) bool { return s.Healthy() && len(inactive(s)) == 0 }

func (w networkWorkload) allWritersGetOn() {
	w.progress()
	w.must(w.txns.WaitCommits(w.ctx, 2))
	w.must(w.tables.WaitAcks(w.ctx, 250))
}

// loseRack also creates a topic while the rack is away, whose replicas must then spread.
func (w networkWorkload) loseRack(lost, others []int32) {
	w.must(w.network.CutBetween(lost, append(others, ClientMachine)))
	w.awaitSparing(lost, func(s *clusterstatus.Status) bool {
		return len(inactive(s)) == len(lost) && s.Offline+s.OfflineBuckets == 0
	})
	w.allWritersGetOn()
	w.cli("", "topic", "create", "late", "--partitions=6")

	w.must(w.network.Heal())
	require.Equal(w.t, 6, w.awaitSparing(lost, isWhole).SharingRacks)
	w.recovered("loss of a rack")
	const counted = "6 partitions not spread over the racks"
	require.Contains(w.t, w.cli("", "cluster"), counted)
	findings, _ := w.doctor(w.Nodes[0]) // it may exit with 1 for what it finds
	require.Contains(w.t, findings, counted)

	w.cli("", "cluster", "rebalance")
	status, err := clusterstatus.Current(w.ctx, w.client())
	w.must(err)
	require.Zero(w.t, status.SharingRacks+status.Reassigning)
}

// separateRacks cuts the links between two racks of two nodes. They heal so that the last two end at one active node.
func (w networkWorkload) separateRacks(one, other []int32) {
	w.must(w.network.CutBetween(one, other))
	var settled time.Time
	var fenced []int32
	w.awaitSparing(slices.Concat(one, other), func(s *clusterstatus.Status) bool {
		if now := inactive(s); !slices.Equal(now, fenced) || len(s.BrokenLinks) < 8 {
			fenced = now
			settled = time.Now()
		}
		isOneRack := slices.Equal(fenced, one) || slices.Equal(fenced, other)
		return isOneRack && time.Since(settled) > time.Second
	})
	w.allWritersGetOn()

	kept := one
	if slices.Equal(fenced, one) {
		kept = other
	}
	for _, node := range fenced {
		w.must(w.network.HealLink(node, kept[0]))
	}
	w.awaitSparing(fenced, func(s *clusterstatus.Status) bool { return len(s.BrokenLinks) <= 4 })
	w.allWritersGetOn()
	w.awaitSparing(fenced, func(*clusterstatus.Status) bool { return true })
	w.must(w.network.Heal())
	w.awaitSparing(fenced, isWhole)
	w.recovered("cut between two racks")
}
