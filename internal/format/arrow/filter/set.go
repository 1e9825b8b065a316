package filter

import (
	"slices"
)

// key is a value in a form that sorts as the value does.
type key interface{ int64 | string }

// set is a union of ranges of keys. Membership changes at each of the ascending edges.
type set[K key] struct {
	// fromStart means that the keys below the first edge are members.
	fromStart bool
	edges     []K
}

func everything[K key]() set[K] { return set[K]{fromStart: true} }

func from[K key](k K) set[K] { return set[K]{edges: []K{k}} }

func (s set[K]) complement() set[K] { return set[K]{!s.fromStart, s.edges} }

// passed returns the number of edges at or below k.
func (s set[K]) passed(k K) int {
	low, high := 0, len(s.edges)
	for low < high {
		if middle := (low + high) / 2; s.edges[middle] <= k {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low
}

func (s set[K]) has(k K) bool { return s.fromStart != (s.passed(k)%2 == 1) }

func (s set[K]) overlaps(other set[K]) bool {
	for r := range other.ranges {
		first, last := 0, len(s.edges)
		if r.from != nil {
			first = s.passed(*r.from)
		}
		if r.to != nil {
			last, _ = slices.BinarySearch(s.edges, *r.to)
		}
		if last > first || s.fromStart != (first%2 == 1) {
			return true
		}
	}
	return false
}

// keyRange excludes to. A nil end is open.
type keyRange[K key] struct{ from, to *K }

func (s set[K]) ranges(yield func(keyRange[K]) bool) {
	i := 0
	if s.fromStart {
		i = -1
	}
	for ; i < len(s.edges); i += 2 {
		var r keyRange[K]
		if i >= 0 {
			r.from = &s.edges[i]
		}
		if i+1 < len(s.edges) {
			r.to = &s.edges[i+1]
		}
		if !yield(r) {
			return
		}
	}
}

// union takes O(n log n) for n edges in all.
func union[K key](sets ...set[K]) set[K] {
	switch len(sets) {
	case 0:
		return set[K]{}
	case 1:
		return sets[0]
	}
	a, b := union(sets[:len(sets)/2]...), union(sets[len(sets)/2:]...)
	result := set[K]{fromStart: a.fromStart || b.fromStart}
	inA, inB := a.fromStart, b.fromStart
	for len(a.edges)+len(b.edges) > 0 {
		var edge K
		if len(b.edges) == 0 || (len(a.edges) > 0 && a.edges[0] < b.edges[0]) {
			edge = a.edges[0]
		} else {
			edge = b.edges[0]
		}
		before := inA || inB
		if len(a.edges) > 0 && a.edges[0] == edge {
			inA, a.edges = !inA, a.edges[1:]
		}
		if len(b.edges) > 0 && b.edges[0] == edge {
			inB, b.edges = !inB, b.edges[1:]
		}
		if before != (inA || inB) {
			result.edges = append(result.edges, edge)
		}
	}
	return result
}

func intersection[K key](sets ...set[K]) set[K] {
	complements := make([]set[K], len(sets))
	for i, s := range sets {
		complements[i] = s.complement()
	}
	return union(complements...).complement()
}

// cut has the keys of the values that are at least, and that are above, a constant.
type cut[K key] struct{ atLeast, above set[K] }

// where returns the keys of the values for which a comparison with the constant holds.
func (c cut[K]) where(op string) set[K] {
	switch op {
	case ">=":
		return c.atLeast
	case ">":
		return c.above
	case "<":
		return c.atLeast.complement()
	case "<=":
		return c.above.complement()
	case "=":
		return intersection(c.atLeast, c.above.complement())
	}
	return c.where("=").complement()
}
