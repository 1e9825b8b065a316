package placement

import (
	"cmp"
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// Racks says where the nodes are. Nodes without a rack count as one rack.
type Racks struct {
	// Of has every node, since a replica on one that is down still occupies its rack.
	Of map[int32]string
	// Usable are the nodes that are active and not drained, in order. Replicas move only between those.
	Usable []int32
}

// RacksOf returns the racks of the registered nodes.
func RacksOf(view *meta.State) Racks {
	r := Racks{Of: map[int32]string{}}
	drained := Drained(view)
	for b := range view.Brokers() {
		r.Of[b.ID] = b.Rack
		if b.State == meta.BrokerActive && !slices.Contains(drained, b.ID) {
			r.Usable = append(r.Usable, b.ID)
		}
	}
	slices.Sort(r.Usable)
	return r
}

// sharing counts the replicas in a node's rack.
func (r Racks) sharing(replicas []int32, node int32) (count int) {
	for _, replica := range replicas {
		if r.Of[replica] == r.Of[node] {
			count++
		}
	}
	return count
}

// spreadingMove finds a replica whose rack has at least two more of them than the rack of a free node. It prefers the largest difference,
// and then a move from a node with a high load to one with a low load. The index is -1 if there is no such replica.
func (r Racks) spreadingMove(replicas []int32, load map[int32]int) (index int, to int32) {
	index = -1
	bestRacks, bestLoad := 0, 0
	for i, from := range slices.Backward(replicas) { // in a tie, the preferred leader stays
		crowd := r.sharing(replicas, from)
		if crowd < 2 || !slices.Contains(r.Usable, from) {
			continue
		}
		for _, node := range r.Usable {
			racks, loads := crowd-r.sharing(replicas, node), load[from]-load[node]
			if racks >= 2 && cmp.Or(racks-bestRacks, loads-bestLoad) > 0 && !slices.Contains(replicas, node) {
				index, to = i, node
				bestRacks, bestLoad = racks, loads
			}
		}
	}
	return index, to
}

// CanSpread reports whether some of a partition's replicas share a rack, although a usable node in another rack could take one.
func (r Racks) CanSpread(replicas []int32) bool {
	index, _ := r.spreadingMove(replicas, nil)
	return index >= 0
}

// SharingRacks counts the partitions for which [Racks.CanSpread] holds, and will still hold when their reassignment has ended.
func SharingRacks(view *meta.State) (partitions int) {
	r := RacksOf(view)
	if !slices.ContainsFunc(r.Usable, func(node int32) bool { return r.Of[node] != r.Of[r.Usable[0]] }) {
		return 0
	}
	for t := range view.WritableTopics() {
		for _, a := range t.Assignments() {
			replicas := a.Replicas
			if len(a.Target) > 0 {
				replicas = a.Target
			}
			if r.CanSpread(replicas) {
				partitions++
			}
		}
	}
	return partitions
}
