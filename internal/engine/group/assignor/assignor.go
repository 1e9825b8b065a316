// Package assignor holds the server-side partition assignors of the consumer group protocol. They are pure and
// deterministic.
package assignor

import (
	"bytes"
	"cmp"
	"slices"
)

// Topic is a topic that some member subscribes to.
type Topic struct {
	Name       string
	ID         [16]byte
	Partitions int32
}

// Partition identifies a partition by its topic's id.
type Partition struct {
	Topic [16]byte
	Index int32
}

// Compare orders partitions by topic, then index.
func Compare(a, b Partition) int {
	return cmp.Or(bytes.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Index, b.Index))
}

// ByTopic calls f for each topic of sorted partitions.
func ByTopic(partitions []Partition, f func(topic [16]byte, indexes []int32)) {
	var indexes []int32
	for i, p := range partitions {
		indexes = append(indexes, p.Index)
		if i+1 == len(partitions) || partitions[i+1].Topic != p.Topic {
			f(p.Topic, indexes)
			indexes = nil
		}
	}
}

// Member is a member as an assignor sees it. Assignors change neither slice.
type Member struct {
	Topics   []string // its subscription, sorted
	Previous []Partition
	Rack     string // may be empty
}

func (m *Member) subscribes(topic string) bool {
	_, found := slices.BinarySearch(m.Topics, topic)
	return found
}

// Func gives every partition to exactly one of its subscribers, and returns the sorted partitions of each member. Where
// the balance allows it, a partition goes to a member in one of its racks.
type Func func(members []Member, topics []Topic, racks Racks) [][]Partition

// Default is the assignor of a group whose members name none.
const Default = "uniform"

// Lookup returns the assignor with a name, or nil.
func Lookup(name string) Func {
	switch name {
	case "uniform":
		return Uniform
	case "range":
		return Range
	}
	return nil
}

// Range splits each topic into consecutive ranges in the order of members, so topics with equal partition counts and
// subscribers are co-partitioned. For their racks, members then exchange the same index of such topics together.
func Range(members []Member, topics []Topic, racks Racks) [][]Partition {
	assigned := make([][]Partition, len(members))
	for _, t := range topics {
		readers, next := subscribers(members, t.Name), int32(0)
		for i, m := range readers {
			left := int32(len(readers) - i)
			for range (t.Partitions - next + left - 1) / left {
				assigned[m] = append(assigned[m], Partition{t.ID, next})
				next++
			}
		}
	}
	for _, partitions := range assigned {
		slices.SortFunc(partitions, Compare)
	}
	preferRacks(members, assigned, racks, coPartitioned(topics))
	return assigned
}

func subscribers(members []Member, topic string) (indexes []int) {
	for i := range members {
		if members[i].subscribes(topic) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}
