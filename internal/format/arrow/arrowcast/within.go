package arrowcast

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
)

// Within returns v without the columns and fields that a later version of its table lacks. The others keep their names and types.
func (v Version) Within(later Version) Version {
	return v.within(later, later.Positions(v), nil, func(id int32, _ string, in siblings) int { return slices.Index(in.ids, id) })
}

// WithinOther is [Version.Within] for a version of another table, whose fields are matched by name. positions says where other has
// each column of v, or -1. The columns at the positions in always stay in any case.
func (v Version) WithinOther(other Version, positions, always []int) Version {
	return v.within(other, positions, always, func(_ int32, name string, in siblings) int {
		return slices.IndexFunc(in.fields, func(f arrow.Field) bool { return f.Name == name })
	})
}

func (v Version) within(other Version, positions, always []int, find func(id int32, name string, in siblings) int) Version {
	p := pruner{find: find, nested: map[int32][]int32{}}
	own := columnsOf(v)
	var ids []int32
	var fields []arrow.Field
	for at, position := range positions {
		in := columnsOf(other)
		if slices.Contains(always, at) {
			in, position = own, at
		}
		if f, stays := p.field(own, at, in, position); stays {
			ids = append(ids, own.ids[at])
			fields = append(fields, f)
		}
	}
	return Version{ID: v.ID, Schema: arrow.NewSchema(fields, nil), Fields: ids, Nested: p.nested}
}

type pruner struct {
	// find returns the position of a struct's field among those of its counterpart, or -1.
	find func(id int32, name string, in siblings) int
	// nested collects [Version.Nested] of the result.
	nested map[int32][]int32
}

// field returns what stays of a field whose counterpart has a position among others. A struct without fields does not stay.
func (p pruner) field(own siblings, at int, others siblings, position int) (_ arrow.Field, stays bool) {
	f := own.fields[at]
	if position < 0 {
		return f, false
	}
	children, counterparts := own.children(at), others.children(position)
	if len(children.ids) == 0 {
		return f, true
	}
	isStruct := f.Type.ID() == arrow.STRUCT
	if len(counterparts.ids) == 0 || isStruct != (others.fields[position].Type.ID() == arrow.STRUCT) { // such as text, which has it all
		counterparts = children
	}
	var ids []int32
	var fields []arrow.Field
	for i, id := range children.ids {
		found := min(i, len(counterparts.ids)-1)
		if isStruct {
			found = p.find(id, children.fields[i].Name, counterparts)
		}
		if child, stays := p.field(children, i, counterparts, found); stays {
			ids = append(ids, id)
			fields = append(fields, child)
		}
	}
	if len(ids) == 0 || (!isStruct && len(ids) < len(children.ids)) {
		return f, false
	}
	p.nested[own.ids[at]] = ids
	f.Type = WithChildren(f.Type, fields)
	return f, true
}
