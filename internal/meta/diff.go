package meta

import (
	"cmp"
	"iter"
	"strings"
)

// The methods of this file compare a state with an earlier one, for which nil is the empty state. States share what has not changed,
// so the time depends on the size of the difference, and not on that of the states. Each yields what was added, changed or removed.
// It may yield more, such as everything after the log was loaded from a snapshot.

// ChangedTopics yields the ids of the topics that differ from those of an earlier state.
func (s *State) ChangedTopics(earlier *State) iter.Seq[TopicID] {
	return func(yield func(TopicID) bool) {
		for id := range treeDiff(orEmpty(earlier).topicIDs, s.topicIDs, identical) {
			if !yield(TopicID([]byte(id))) {
				return
			}
		}
	}
}

// ChangedTables yields the ids of the tables that differ from those of an earlier state, if only in the leader epoch of a bucket.
func (s *State) ChangedTables(earlier *State) iter.Seq[TableID] {
	return treeDiff(orEmpty(earlier).tables, s.tables, identical)
}

// ChangedKeys yields, in order, the keys with a prefix that differ from those of an earlier state.
func (s *State) ChangedKeys(earlier *State, prefix string) iter.Seq[string] {
	return func(yield func(string) bool) {
		sameVersion := func(a, b KV) bool { return a.Version == b.Version }
		for key := range treeDiff(orEmpty(earlier).kv, s.kv, sameVersion) {
			if strings.HasPrefix(key, prefix) && !yield(key) {
				return
			}
		}
	}
}

// ChangedBuckets returns the buckets that differ from those of an earlier state in their leader, their stream, or a key that begins
// with their [BucketID.WriterSnapshotKey].
func (s *State) ChangedBuckets(earlier *State) map[BucketID]bool {
	earlier = orEmpty(earlier)
	changed := map[BucketID]bool{}
	for table := range s.ChangedTables(earlier) {
		before, after := earlier.partitionsOf(table), s.partitionsOf(table)
		for partition := range treeDiff(before, after, identical) {
			for n := range treeDiff(bucketsOf(before, partition), bucketsOf(after, partition), identical) {
				changed[BucketID{Table: table, Partition: partition, Bucket: n}] = true
			}
		}
	}
	for stream := range treeDiff(earlier.streams, s.streams, identical) {
		if id, isBucket := s.BucketOf(stream); isBucket {
			changed[id] = true
		}
	}
	for key := range s.ChangedKeys(earlier, writerSnapshots) {
		root, _ := bucketOfKey(key)
		if id, isBucket := parseWriterSnapshotKey(root); isBucket {
			changed[id] = true
		}
	}
	return changed
}

func orEmpty(s *State) *State {
	if s == nil {
		return Empty()
	}
	return s
}

func (s *State) partitionsOf(id TableID) (partitions tree[PartitionID, *Partition]) {
	if t, exists := s.TableByID(id); exists {
		return t.partitions
	}
	return partitions
}

func bucketsOf(partitions tree[PartitionID, *Partition], id PartitionID) (buckets tree[int32, Bucket]) {
	if p, exists := treeGet(partitions, id); exists {
		return p.buckets
	}
	return buckets
}

func identical[V comparable](a, b V) bool { return a == b }

// unvisited is a part of a tree that a walk in key order has yet to reach: a whole subtree, or only the pair of a node.
type unvisited[K cmp.Ordered, V any] struct {
	node *treeNode[K, V]
	// height is the height of the subtree, or 0 for a pair.
	height int
}

// treeDiff yields, in order, the keys that only one of two trees has, or whose values are not the same. It skips the subtrees that
// they share.
func treeDiff[K cmp.Ordered, V any](a, b tree[K, V], same func(a, b V) bool) iter.Seq[K] {
	return func(yield func(K) bool) {
		if a.root == b.root {
			return
		}
		// The next part of each tree is the last of its stack.
		as, bs := pushSubtree(nil, a.root), pushSubtree(nil, b.root)
		for len(as) > 0 || len(bs) > 0 {
			x, y := topOf(as), topOf(bs)
			switch {
			case x == y:
				as, bs = as[:len(as)-1], bs[:len(bs)-1]
			case x.height > 0 && x.height >= y.height:
				as = splitTop(as)
			case y.height > 0:
				bs = splitTop(bs)
			case y.node == nil || (x.node != nil && x.node.key < y.node.key):
				as = as[:len(as)-1]
				if !yield(x.node.key) {
					return
				}
			case x.node == nil || y.node.key < x.node.key:
				bs = bs[:len(bs)-1]
				if !yield(y.node.key) {
					return
				}
			default:
				as, bs = as[:len(as)-1], bs[:len(bs)-1]
				if !same(x.node.value, y.node.value) && !yield(x.node.key) {
					return
				}
			}
		}
	}
}

func pushSubtree[K cmp.Ordered, V any](stack []unvisited[K, V], n *treeNode[K, V]) []unvisited[K, V] {
	if n == nil {
		return stack
	}
	return append(stack, unvisited[K, V]{node: n, height: n.height})
}

// topOf returns the zero value for an empty stack.
func topOf[K cmp.Ordered, V any](stack []unvisited[K, V]) (last unvisited[K, V]) {
	if len(stack) == 0 {
		return last
	}
	return stack[len(stack)-1]
}

// splitTop replaces the subtree on top of a stack by its three parts.
func splitTop[K cmp.Ordered, V any](stack []unvisited[K, V]) []unvisited[K, V] {
	n := topOf(stack).node
	stack = pushSubtree(stack[:len(stack)-1], n.right)
	stack = append(stack, unvisited[K, V]{node: n})
	return pushSubtree(stack, n.left)
}
