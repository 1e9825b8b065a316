package placement

import (
	"cmp"
	"iter"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/objectstate"
)

// ObjectReplicas chooses the nodes that the partitions of an object topic list as their replicas. Those beside the leader hold
// nothing, and count as in sync while they run, because any running node can take over without a loss.
type ObjectReplicas struct {
	// Relayed says that every replica serves consumers, and not only the leader. Set it before the first list.
	Relayed bool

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

// othersOf returns all nodes in the order in which they fill a list. Consumers take every replica for a place to read. So a
// relayed topic lists one node of each rack first, and any other topic those in the leader's rack.
func (o *ObjectReplicas) othersOf(leader int32) []int32 {
	if nodes, known := o.others[leader]; known {
		return nodes
	}
	leading, _ := o.view.Broker(leader)
	brokers := slices.Collect(o.view.Brokers())
	byRack := func(a, b meta.Broker) int { return falseFirst(a.Rack != leading.Rack, b.Rack != leading.Rack) }
	if o.Relayed {
		turns := o.turnsInRacks(brokers, leading)
		byRack = func(a, b meta.Broker) int { return cmp.Compare(turns[a.ID], turns[b.ID]) }
	}
	slices.SortStableFunc(brokers, func(a, b meta.Broker) int {
		return cmp.Or(
			falseFirst(slices.Contains(o.drained, a.ID), slices.Contains(o.drained, b.ID)),
			falseFirst(a.State != meta.BrokerActive, b.State != meta.BrokerActive),
			byRack(a, b),
			falseFirst(a.ID < leader, b.ID < leader))
	})
	for _, b := range brokers {
		o.others[leader] = append(o.others[leader], b.ID)
	}
	return o.others[leader]
}

// turnsInRacks numbers the usable nodes of each rack. The nth node of the leader's rack begins with the nth of every other, so the
// nodes of a rack share the work, and each WAL object has one reader in it.
func (o *ObjectReplicas) turnsInRacks(brokers []meta.Broker, leading meta.Broker) map[int32]int {
	racks := map[string][]int32{}
	for _, b := range brokers {
		if b.State == meta.BrokerActive && !slices.Contains(o.drained, b.ID) {
			racks[b.Rack] = append(racks[b.Rack], b.ID)
		}
	}
	first, _ := slices.BinarySearch(racks[leading.Rack], leading.ID)
	turns := map[int32]int{}
	for _, nodes := range racks {
		for turn := range nodes {
			turns[nodes[(first+turn)%len(nodes)]] = turn
		}
	}
	return turns
}

// IsRelayed reports whether the other replicas of a topic read its records from the store for their consumers. A compacted topic
// stays with its leader, which alone knows which of its objects belong together with its aborted transactions.
func IsRelayed(c topicconfig.Config) bool {
	return c.Storage == topicconfig.StorageObject && !c.CleanupPolicy.Compacts()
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

// DefaultObjectFactor returns the replication factor of an object topic whose creator named none. The replicas are to name
// exactly the racks in which a partition can be read: all for a relayed topic, and otherwise the leader's.
func DefaultObjectFactor(view *meta.State, serverDefault int16, relayed bool) int16 {
	sizes := map[string]int{}
	for b := range view.Brokers() {
		if b.Rack != "" {
			sizes[b.Rack]++
		}
	}
	factor := int(serverDefault)
	if relayed {
		return int16(max(factor, len(sizes)))
	}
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
