package arrowcast

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
)

// Within returns v without the columns and fields that a later version of its table lacks. The others keep their names and types.
func (v Version) Within(later Version) Version {
	ids := v.counterparts(later, later.Positions(v), func(id int32, _ string, in siblings) int { return slices.Index(in.ids, id) })
	return v.Keeping(func(f Field) bool {
		_, stays := ids[f.ID]
		return stays
	})
}

// Counterparts maps the ids of v's columns and fields to those that they have in a version of another table, and leaves out what that
// lacks. positions says where other has each column of v, or -1. Fields are matched by name. Those of a value that other has as a
// whole, such as text, map to that.
func (v Version) Counterparts(other Version, positions []int) map[int32]int32 {
	return v.counterparts(other, positions, func(_ int32, name string, in siblings) int {
		return slices.IndexFunc(in.fields, func(f arrow.Field) bool { return f.Name == name })
	})
}

// counterparts takes a function that returns the position of a struct's field among those of its counterpart, or -1.
func (v Version) counterparts(other Version, positions []int, find func(id int32, name string, in siblings) int) map[int32]int32 {
	ids := map[int32]int32{}
	var match func(own siblings, at int, others siblings, position int)
	match = func(own siblings, at int, others siblings, position int) {
		if position < 0 {
			return
		}
		ids[own.ids[at]] = others.ids[position]
		children, within := own.children(at), others.children(position)
		isStruct := own.fields[at].Type.ID() == arrow.STRUCT
		for i, id := range children.ids {
			switch {
			case len(within.ids) == 0 || isStruct != (others.fields[position].Type.ID() == arrow.STRUCT):
				match(children, i, others, position)
			case isStruct:
				match(children, i, within, find(id, children.fields[i].Name, within))
			default:
				match(children, i, within, min(i, len(within.ids)-1))
			}
		}
	}
	own, others := columnsOf(v), columnsOf(other)
	for at, position := range positions {
		match(own, at, others, position)
	}
	return ids
}

// Field is a column, or a field within one.
type Field struct {
	ID int32
	// Path has the name of the column, and those of the fields of structs that lead to it.
	Path []string
	Type arrow.DataType
}

// Keeping returns v with only the columns and fields that keep accepts. A struct without fields does not stay, and neither does a
// list or map that has lost its elements.
func (v Version) Keeping(keep func(Field) bool) Version {
	nested := map[int32][]int32{}
	var prune func(own siblings, path []string, areNamed bool) ([]int32, []arrow.Field)
	prune = func(own siblings, path []string, areNamed bool) (ids []int32, fields []arrow.Field) {
		for at, id := range own.ids {
			f, path := own.fields[at], path
			if areNamed {
				path = append(slices.Clip(path), f.Name)
			}
			if !keep(Field{ID: id, Path: path, Type: f.Type}) {
				continue
			}
			if children := own.children(at); len(children.ids) > 0 {
				isStruct := f.Type.ID() == arrow.STRUCT
				keptIDs, kept := prune(children, path, isStruct)
				if len(kept) == 0 || (!isStruct && len(kept) < len(children.ids)) {
					continue
				}
				nested[id] = keptIDs
				f.Type = WithChildren(f.Type, kept)
			}
			ids = append(ids, id)
			fields = append(fields, f)
		}
		return ids, fields
	}
	ids, fields := prune(columnsOf(v), nil, true)
	return Version{ID: v.ID, Schema: arrow.NewSchema(fields, nil), Fields: ids, Nested: nested}
}

// IDs returns those of all columns and fields.
func (v Version) IDs() map[int32]bool {
	all := map[int32]bool{}
	for pending := slices.Clone(v.Fields); len(pending) > 0; pending = pending[1:] {
		all[pending[0]] = true
		pending = append(pending, v.Nested[pending[0]]...)
	}
	return all
}
