package arrowcast

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
)

// Additions compares the input of a write with a table. It returns the table's columns that would gain a struct field or
// replace a null type, with their new types, and the columns that the table lacks. Everything new is nullable.
func Additions(table, input *arrow.Schema) (changed, added []arrow.Field) {
	for i, f := range PlainSchema(input).Fields() {
		have, known := table.FieldsByName(f.Name)
		if !known {
			f = input.Field(i) // with its extension
			f.Type, f.Nullable = nullableWithin(f.Type), true
			added = append(added, f)
		} else if extended := extend(have[0].Type, f.Type); !arrow.TypeEqual(extended, have[0].Type) {
			changed = append(changed, arrow.Field{Name: f.Name, Type: extended, Nullable: have[0].Nullable})
		}
	}
	return changed, added
}

func extend(have, input arrow.DataType) arrow.DataType {
	if have.ID() == arrow.NULL {
		return nullableWithin(input)
	}
	if !sameKind(input, have) {
		return have
	}
	children := Children(have)
	for i, f := range Children(input) {
		at := i
		if have.ID() == arrow.STRUCT {
			at = slices.IndexFunc(children, func(c arrow.Field) bool { return sameName(c, f) })
		}
		if at >= 0 {
			children[at].Type = extend(children[at].Type, f.Type)
		} else {
			f.Type, f.Nullable = nullableWithin(f.Type), true
			children = append(children, f)
		}
	}
	return WithChildren(have, children)
}

// nullableWithin makes the fields of a type's structs nullable, because later writes may lack them.
func nullableWithin(t arrow.DataType) arrow.DataType {
	children := Children(t)
	for i, f := range children {
		children[i].Type, children[i].Nullable = nullableWithin(f.Type), f.Nullable || t.ID() == arrow.STRUCT
	}
	return WithChildren(t, children)
}

// FinerUnits returns the positions of to's columns that have a finer time unit than in from, at any depth. Such a type
// has a shorter range, so not every value converts to it.
func FinerUnits(from, to Version) (positions []int) {
	before := map[int32]arrow.TimeUnit{}
	for i, id := range from.Fields {
		from.eachUnit(id, from.Schema.Field(i).Type, func(id int32, unit arrow.TimeUnit) { before[id] = unit })
	}
	for i, id := range to.Fields {
		finer := false
		to.eachUnit(id, to.Schema.Field(i).Type, func(id int32, unit arrow.TimeUnit) {
			old, existed := before[id]
			finer = finer || existed && unit > old
		})
		if finer {
			positions = append(positions, i)
		}
	}
	return positions
}

func (v Version) eachUnit(id int32, t arrow.DataType, visit func(int32, arrow.TimeUnit)) {
	if temporal, ok := t.(arrow.TemporalWithUnit); ok {
		visit(id, temporal.TimeUnit())
	}
	children := Children(t)
	for i, child := range v.Nested[id] {
		v.eachUnit(child, children[i].Type, visit)
	}
}

// Removed returns the path of the first column or struct field of input that before has and after lacks, or "". Adding it for
// a writer that knew before would undo a drop, or split the values of a renamed column between two.
func Removed(before, after *arrow.Schema, input ...arrow.Field) string {
	return removed(arrow.StructOf(before.Fields()...), arrow.StructOf(after.Fields()...), arrow.StructOf(PlainSchema(arrow.NewSchema(input, nil)).Fields()...), "")
}

func removed(before, after, input arrow.DataType, prefix string) string {
	if !sameKind(input, before) || !sameKind(input, after) {
		return ""
	}
	old, kept := Children(before), Children(after)
	for i, f := range Children(input) {
		was, is, within := i, i, prefix
		if input.ID() == arrow.STRUCT {
			named := func(c arrow.Field) bool { return sameName(c, f) }
			was, is, within = slices.IndexFunc(old, named), slices.IndexFunc(kept, named), prefix+f.Name+"."
		}
		if was < 0 {
			continue
		}
		if is < 0 {
			return prefix + f.Name
		}
		if path := removed(old[was].Type, kept[is].Type, f.Type, within); path != "" {
			return path
		}
	}
	return ""
}
