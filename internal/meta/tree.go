package meta

import (
	"cmp"
	"iter"
)

// tree is an ordered map that never changes: treeSet and treeRemove return a new one that shares all but the O(log n) nodes on
// the path to the key. It is an AVL tree; the zero tree is empty.
//
// Neither it nor its nodes have methods: Go would compile those again, for each of the two dozen kinds of tree in a State, in
// every package that can reach one.
type tree[K cmp.Ordered, V any] struct {
	root *treeNode[K, V]
	n    int
}

type treeNode[K cmp.Ordered, V any] struct {
	left, right *treeNode[K, V]
	height      int
	key         K
	value       V
}

func treeLen[K cmp.Ordered, V any](t tree[K, V]) int { return t.n }

func treeGet[K cmp.Ordered, V any](t tree[K, V], key K) (value V, ok bool) {
	for n := t.root; n != nil; {
		switch {
		case key < n.key:
			n = n.left
		case key > n.key:
			n = n.right
		default:
			return n.value, true
		}
	}
	return value, false
}

func treeSet[K cmp.Ordered, V any](t tree[K, V], key K, value V) tree[K, V] {
	root, added := nodeSet(t.root, key, value)
	if added {
		t.n++
	}
	return tree[K, V]{root: root, n: t.n}
}

func treeRemove[K cmp.Ordered, V any](t tree[K, V], key K) tree[K, V] {
	if _, ok := treeGet(t, key); !ok {
		return t
	}
	return tree[K, V]{root: nodeRemove(t.root, key), n: t.n - 1}
}

// treeFrom yields the pairs with keys at or after start, in key order.
func treeFrom[K cmp.Ordered, V any](t tree[K, V], start K) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) { nodeFrom(t.root, start, yield) }
}

// treeAll yields every pair in key order.
func treeAll[K cmp.Ordered, V any](t tree[K, V]) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) { nodeWalk(t.root, yield) }
}

func nodeSet[K cmp.Ordered, V any](n *treeNode[K, V], key K, value V) (*treeNode[K, V], bool) {
	if n == nil {
		return &treeNode[K, V]{height: 1, key: key, value: value}, true
	}
	c := *n
	var added bool
	switch {
	case key < n.key:
		c.left, added = nodeSet(n.left, key, value)
	case key > n.key:
		c.right, added = nodeSet(n.right, key, value)
	default:
		c.value = value
		return &c, false
	}
	return nodeBalanced(&c), added
}

// nodeRemove returns the subtree without key, which is in it.
func nodeRemove[K cmp.Ordered, V any](n *treeNode[K, V], key K) *treeNode[K, V] {
	c := *n
	switch {
	case key < n.key:
		c.left = nodeRemove(n.left, key)
	case key > n.key:
		c.right = nodeRemove(n.right, key)
	case n.left == nil:
		return n.right
	case n.right == nil:
		return n.left
	default:
		next := nodeFirst(n.right)
		c.key, c.value = next.key, next.value
		c.right = nodeRemove(n.right, next.key)
	}
	return nodeBalanced(&c)
}

func nodeFirst[K cmp.Ordered, V any](n *treeNode[K, V]) *treeNode[K, V] {
	for n.left != nil {
		n = n.left
	}
	return n
}

func nodeHeight[K cmp.Ordered, V any](n *treeNode[K, V]) int {
	if n == nil {
		return 0
	}
	return n.height
}

func nodeMeasure[K cmp.Ordered, V any](n *treeNode[K, V]) {
	n.height = 1 + max(nodeHeight(n.left), nodeHeight(n.right))
}

// nodeBalanced restores the AVL rule at n, a node that nobody else has seen yet. Children that it rotates are copied.
func nodeBalanced[K cmp.Ordered, V any](n *treeNode[K, V]) *treeNode[K, V] {
	nodeMeasure(n)
	switch nodeHeight(n.left) - nodeHeight(n.right) {
	case 2:
		left := *n.left
		if nodeHeight(left.left) < nodeHeight(left.right) {
			left = *rotateLeft(&left)
		}
		n.left = &left
		return rotateRight(n)
	case -2:
		right := *n.right
		if nodeHeight(right.right) < nodeHeight(right.left) {
			right = *rotateRight(&right)
		}
		n.right = &right
		return rotateLeft(n)
	}
	return n
}

func rotateRight[K cmp.Ordered, V any](n *treeNode[K, V]) *treeNode[K, V] {
	up, down := *n.left, *n
	down.left = up.right
	nodeMeasure(&down)
	up.right = &down
	nodeMeasure(&up)
	return &up
}

func rotateLeft[K cmp.Ordered, V any](n *treeNode[K, V]) *treeNode[K, V] {
	up, down := *n.right, *n
	down.right = up.left
	nodeMeasure(&down)
	up.left = &down
	nodeMeasure(&up)
	return &up
}

func nodeWalk[K cmp.Ordered, V any](n *treeNode[K, V], yield func(K, V) bool) bool {
	return n == nil || nodeWalk(n.left, yield) && yield(n.key, n.value) && nodeWalk(n.right, yield)
}

func nodeWalkBack[K cmp.Ordered, V any](n *treeNode[K, V], yield func(V) bool) bool {
	return n == nil || (nodeWalkBack(n.right, yield) && yield(n.value) && nodeWalkBack(n.left, yield))
}

func nodeFrom[K cmp.Ordered, V any](n *treeNode[K, V], start K, yield func(K, V) bool) bool {
	if n == nil {
		return true
	}
	if n.key < start {
		return nodeFrom(n.right, start, yield)
	}
	return nodeFrom(n.left, start, yield) && yield(n.key, n.value) && nodeWalk(n.right, yield)
}

// treeBuilder makes a tree of pairs that come in the order of their keys, in time for each pair that does not grow with
// their number.
type treeBuilder[K cmp.Ordered, V any] struct{ pairs []treeNode[K, V] }

// add takes the next pair. It reports whether its key is above the last one.
func (b *treeBuilder[K, V]) add(key K, value V) bool {
	if n := len(b.pairs); n > 0 && key <= b.pairs[n-1].key {
		return false
	}
	b.pairs = append(b.pairs, treeNode[K, V]{key: key, value: value})
	return true
}

// tree returns all pairs. The builder must not be used after.
func (b *treeBuilder[K, V]) tree() tree[K, V] {
	return tree[K, V]{root: balancedOver(b.pairs), n: len(b.pairs)}
}

// balancedOver makes the middle pair the root, and its halves the subtrees.
func balancedOver[K cmp.Ordered, V any](pairs []treeNode[K, V]) *treeNode[K, V] {
	if len(pairs) == 0 {
		return nil
	}
	middle := len(pairs) / 2
	root := pairs[middle] // a copy: the slice would keep all of them alive
	root.left, root.right = balancedOver(pairs[:middle]), balancedOver(pairs[middle+1:])
	nodeMeasure(&root)
	return &root
}
