package placement

import (
	"cmp"
	"iter"
	"slices"

	"github.com/tidemark-io/tidemark/internal/placement/objectstate"
	"github.com/tidemark-io/tidemark/meta"
)

// ObjectReplicas chooses the nodes that the partitions of an object topic list as their replicas. Only the leader serves a
// partition. The others hold nothing, and count as in sync while they run, because any running node can take over without a loss.
type ObjectReplicas struct {
	view    *meta.State
	drained []int32
	others  map[int32][]int32 // by leader
}

// NewObjectReplicas returns the choice in one state of a cluster. It is for one goroutine.
func NewObjectReplicas(view *meta.State, drained []int32) *ObjectReplicas {
	return &ObjectReplicas{view: view, drained: drained, others: map[int32][]int32{}}
}

// List returns the replicas of a partition whose bucket is on the node leader, or on none if that is -1. They are the assigned
// nodes, if there are any, or else factor nodes with the leader first. A leader that is not among the assigned nodes is listed last
// and returned in removing, as during a reassignment.
func (o *ObjectReplicas) List(leader int32, assigned []int32, factor int) (replicas, removing []int32) {
	if len(assigned) > 0 {
		factor = len(assigned)
	}
	for _, node := range assigned {
		if _, registered := o.view.Broker(node); registered && !slices.Contains(o.drained, node) {
			replicas = append(replicas, node)
		}
	}
	if leader >= 0 && !slices.Contains(replicas, leader) {
		replicas = append(replicas, leader)
	}
	if len(replicas) > factor {
		return replicas, []int32{leader}
	}
	for _, node := range o.othersOf(leader) {
		if len(replicas) < factor && !slices.Contains(replicas, node) {
			replicas = append(replicas, node)
		}
	}
	return replicas, nil
}

// othersOf returns all nodes in the order in which they fill a list. Those in the leader's rack come early, since consumers that
// assign partitions by rack take every replica for a place to read.
func (o *ObjectReplicas) othersOf(leader int32) []int32 {
	if nodes, known := o.others[leader]; known {
		return nodes
	}
	leading, _ := o.view.Broker(leader)
	brokers := slices.Collect(o.view.Brokers())
	slices.SortStableFunc(brokers, func(a, b meta.Broker) int {
		return cmp.Or(
			falseFirst(slices.Contains(o.drained, a.ID), slices.Contains(o.drained, b.ID)),
			falseFirst(a.State != meta.BrokerActive, b.State != meta.BrokerActive),
			falseFirst(a.Rack != leading.Rack, b.Rack != leading.Rack),
			falseFirst(a.ID < leader, b.ID < leader))
	})
	for _, b := range brokers {
		o.others[leader] = append(o.others[leader], b.ID)
	}
	return o.others[leader]
}

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// DefaultObjectFactor returns the replication factor of an object topic whose creator named none. Where nodes have racks, it is no
// more than fits into each rack, so that the replicas name only the rack in which a partition can be read.
func DefaultObjectFactor(view *meta.State, serverDefault int16) int16 {
	sizes := map[string]int{}
	for b := range view.Brokers() {
		if b.Rack != "" {
			sizes[b.Rack]++
		}
	}
	factor := int(serverDefault)
	for _, size := range sizes {
		factor = min(factor, size)
	}
	return int16(factor)
}

// AssignedLeader returns the first of a partition's assigned nodes that may have buckets, or -1.
func AssignedLeader(view *meta.State, drained, assigned []int32) int32 {
	return firstAmong(assigned, bucketNodes(view, drained))
}

func firstAmong(preferred, usable []int32) int32 {
	for _, node := range preferred {
		if slices.Contains(usable, node) {
			return node
		}
	}
	return -1
}

// assignedBuckets yields the buckets that are assigned to one of the usable nodes, each with the node that should lead it. The
// others are placed like any bucket: a partition does not stay offline for its assignment.
func assignedBuckets(view *meta.State, usable []int32) iter.Seq2[meta.BucketID, int32] {
	return func(yield func(meta.BucketID, int32) bool) {
		for t := range view.WritableTopics() {
			table, isObject := view.ObjectTopicTable(t.ID)
			if !isObject {
				continue
			}
			assigned := objectstate.Of(t).Assigned
			for i := range min(t.Partitions(), table.Buckets) {
				id := meta.BucketID{Table: table.ID, Partition: meta.NoPartition, Bucket: i}
				if node := firstAmong(assigned[i], usable); node >= 0 && !yield(id, node) {
					return
				}
			}
		}
	}
}
