package tableschema

// FieldIDs numbers the columns and nested fields of one version of a table's schema. An id is positive, unique in the table
// and never reused, and it stays with its field through renames and type changes.
//
// The ids are not stored. They follow from the table's versions, which are kept forever, so the order in which
// [FieldIDs.Next] assigns them must never change. It is Iceberg's: first a field's siblings, then its children.
type FieldIDs struct {
	// Columns has the id of each column.
	Columns []int32
	// Nested maps the id of a nested field to those of its children: the fields of a struct or union, the element of a list,
	// or the key and value of a map.
	Nested map[int32][]int32
	// Last is the highest id of this and all earlier versions.
	Last int32

	schema Schema
}

// Next returns the ids of the version that follows. The zero value precedes a table's first version.
func (ids FieldIDs) Next(s Schema) FieldIDs {
	next := FieldIDs{Nested: map[int32][]int32{}, Last: ids.Last, schema: s}
	positions := make(map[int32]int, len(ids.Columns))
	for i, c := range ids.schema.Columns {
		positions[c.ID] = i
	}
	before := make([]Type, len(s.Columns))
	for i, c := range s.Columns {
		if at, stays := positions[c.ID]; stays {
			before[i] = ids.schema.Columns[at].Type
			next.Columns = append(next.Columns, ids.Columns[at])
		} else {
			next.Columns = append(next.Columns, next.assign())
		}
	}
	for i, c := range s.Columns {
		next.numberChildren(next.Columns[i], c.Type, before[i], ids.Nested)
	}
	return next
}

func (ids *FieldIDs) assign() int32 {
	ids.Last++
	return ids.Last
}

func (ids *FieldIDs) numberChildren(parent int32, t, before Type, previous map[int32][]int32) {
	t, before = t.entries(), before.entries()
	childrenBefore := make([]Type, len(t.Children))
	for i := range t.Children {
		if at := t.Source(i, before); at >= 0 {
			childrenBefore[i] = before.Children[at].Type
			ids.Nested[parent] = append(ids.Nested[parent], previous[parent][at])
		} else {
			ids.Nested[parent] = append(ids.Nested[parent], ids.assign())
		}
	}
	for i, child := range t.Children {
		ids.numberChildren(ids.Nested[parent][i], child.Type, childrenBefore[i], previous)
	}
}

// entries returns the struct of a map's key and value, and any other type as it is.
func (t Type) entries() Type {
	if t.Kind == Map {
		return t.Children[0].Type
	}
	return t
}
