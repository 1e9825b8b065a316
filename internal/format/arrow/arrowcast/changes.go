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
			changed = append(changed, arrow.Field{Name: f.Name, Type: extended, Nullable: have[0].Nullable, Metadata: have[0].Metadata})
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

// Narrowed returns the positions of to's columns in which a type, at any depth, may not hold every value that it had in from: a
// finer time unit has a shorter range, and a number may have fewer digits before the point.
func Narrowed(from, to Version) (positions []int) {
	before := from.fieldsByID()
	for i, id := range to.Fields {
		narrowed := false
		to.eachField(id, to.Schema.Field(i), func(id int32, f arrow.Field) {
			old, existed := before[id]
			narrowed = narrowed || (existed && Narrows(old.Type, f.Type))
		})
		if narrowed {
			positions = append(positions, i)
		}
	}
	return positions
}

// Retypes reports whether a field that both versions have differs in its own type, as opposed to those of its children.
func (v Version) Retypes(before Version) bool {
	old := before.fieldsByID()
	for id, f := range v.fieldsByID() {
		was, existed := old[id]
		if existed && (was.Type.ID() != f.Type.ID() || (!arrow.IsNested(f.Type.ID()) && !arrow.TypeEqual(was.Type, f.Type))) {
			return true
		}
	}
	return false
}

// Narrows reports whether a time or number type that replaces another may not hold all its values.
func Narrows(from, to arrow.DataType) bool {
	switch to := to.(type) {
	case arrow.TemporalWithUnit:
		old, temporal := from.(arrow.TemporalWithUnit)
		return temporal && to.TimeUnit() > old.TimeUnit()
	case arrow.DecimalType:
		return to.GetPrecision()-to.GetScale() < wholeDigits(from)
	case *arrow.Float64Type:
		return from.ID() == arrow.INT64 || from.ID() == arrow.UINT64
	}
	return false
}

// wholeDigits returns how many digits an integer or decimal can have before the point, and 0 for other types.
func wholeDigits(t arrow.DataType) int32 {
	if d, ok := t.(arrow.DecimalType); ok {
		return d.GetPrecision() - d.GetScale()
	}
	switch t.ID() {
	case arrow.INT8, arrow.UINT8:
		return 3
	case arrow.INT16, arrow.UINT16:
		return 5
	case arrow.INT32, arrow.UINT32:
		return 10
	case arrow.INT64:
		return 19
	case arrow.UINT64:
		return 20
	}
	return 0
}

func (v Version) fieldsByID() map[int32]arrow.Field {
	fields := map[int32]arrow.Field{}
	for i, id := range v.Fields {
		v.eachField(id, v.Schema.Field(i), func(id int32, f arrow.Field) { fields[id] = f })
	}
	return fields
}

// eachField visits a field and those within it.
func (v Version) eachField(id int32, f arrow.Field, visit func(int32, arrow.Field)) {
	visit(id, f)
	children := Children(f.Type)
	for i, child := range v.Nested[id] {
		v.eachField(child, children[i], visit)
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
