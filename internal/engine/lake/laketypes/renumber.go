package laketypes

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// Unpromotable returns the ids of the fields that need a new id in a lake, because engines cannot read their old values as the new
// type. It returns none if a lake cannot have one of the versions.
func Unpromotable(from, to arrowcast.Version) []int32 {
	if !to.Retypes(from) { // which saves two mappings for each column that is added
		return nil
	}
	from.LakeIDs = nil
	to.LakeIDs = nil
	before, err := New(from)
	if err != nil {
		return nil
	}
	after, err := New(to)
	if err != nil {
		return nil
	}
	return unpromotableAmong(before.visible, after.visible)
}

// unpromotableAmong takes columns, or the fields of a struct.
func unpromotableAmong(before, after []*node) (ids []int32) {
	for _, n := range after {
		at := slices.IndexFunc(before, func(old *node) bool { return old.id == n.id })
		if at >= 0 {
			ids = append(ids, unpromotable(before[at], n)...)
		}
	}
	return ids
}

func unpromotable(old, n *node) []int32 {
	if !promotes(old, n) || changesKeys(old, n) {
		return n.tableIDs()
	}
	ids := unpromotableAmong(old.children, n.children)
	// Iceberg can replace a field of a struct, but not the element of a list or the key or value of a map.
	isReplaced := func(child *node) bool { return slices.Contains(ids, child.id) }
	if n.stored.Type.ID() != arrow.STRUCT && slices.ContainsFunc(n.children, isReplaced) {
		return n.tableIDs()
	}
	return ids
}

// changesKeys reports whether engines see the keys of a map with another type. Iceberg never promotes those.
func changesKeys(old, n *node) bool {
	return n.stored.Type.ID() == arrow.MAP && !icebergType(old.children[0].stored.Type).Equals(icebergType(n.children[0].stored.Type))
}

// tableIDs returns the ids of a field and those within it, without the ones that a rule adds.
func (n *node) tableIDs() (ids []int32) {
	if n.id < derivedIDs {
		ids = append(ids, n.id)
	}
	for _, child := range n.children {
		ids = append(ids, child.tableIDs()...)
	}
	return ids
}
