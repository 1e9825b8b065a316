package laketypes

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// Iceberg has two shapes that not every engine reads. Spark refuses a table with a time, and ClickHouse a map whose keys are lists
// or maps. Such a field is stored in another form if it has been renumbered, which a table option asks for.

const (
	timeNote = "a time is a count of microseconds since midnight"
	// unportableNote is for a field that has not been renumbered.
	unportableNote = "%s cannot read this type; --lake-portable-types converts it"
)

// refusedBy returns the engine that cannot read a type in Iceberg's own form, or "". It does not look at the types within.
func refusedBy(t arrow.DataType) string {
	if t.ID() == arrow.TIME32 || t.ID() == arrow.TIME64 {
		return "Spark"
	}
	if m, isMap := t.(*arrow.MapType); isMap {
		if _, repeats := m.KeyType().(arrow.ListLikeType); repeats {
			return "ClickHouse"
		}
	}
	return ""
}

// Unportable returns the ids of the fields that must be renumbered for every engine to read them.
func Unportable(to arrowcast.Version) (ids []int32) {
	for i, column := range to.Schema.Fields() {
		found, _ := unportableWithin(to, column, to.Fields[i])
		ids = append(ids, found...)
	}
	return ids
}

func visitFields(v arrowcast.Version, fields []arrow.Field, ids []int32, visit func(arrow.Field, int32)) {
	for i, f := range fields {
		visit(f, ids[i])
		visitFields(v, arrowcast.Children(f.Type), v.Nested[ids[i]], visit)
	}
}

// unportableWithin returns the ids to renumber of a field and those in it, and whether the field itself is among them.
func unportableWithin(v arrowcast.Version, field arrow.Field, id int32) (ids []int32, replaced bool) {
	replaced = refusedBy(field.Type) != "" && v.LakeID(id) == id
	// Iceberg can replace a field of a struct, but not the element of a list or the key or value of a map.
	_, repeats := field.Type.(arrow.ListLikeType)
	for i, child := range arrowcast.Children(field.Type) {
		found, childReplaced := unportableWithin(v, child, v.Nested[id][i])
		ids = append(ids, found...)
		replaced = replaced || (repeats && childReplaced)
	}
	if replaced {
		ids = nil
		visitFields(v, []arrow.Field{field}, []int32{id}, func(_ arrow.Field, id int32) { ids = append(ids, id) })
	}
	return ids, replaced
}

// storedTime returns the type that engines see of a time in microseconds.
func (n *node) storedTime() arrow.DataType {
	if !arrowcast.IsLakeID(n.id) {
		return arrow.FixedWidthTypes.Time64us
	}
	n.countsTime = true
	return arrow.PrimitiveTypes.Int64
}

// wrapKey returns a node that stores the key of a map as the only field of a struct.
func (b builder) wrapKey(mapID int32, key *node) *node {
	id := derivedID(mapID, 0)
	wrapper := &node{id: id, original: key.original, cast: key.cast, children: []*node{key}}
	wrapper.stored = b.field(key.cast.Name, arrow.StructOf(key.stored), false, id)
	wrapper.rule.note = "a map's key is in a struct"
	wrapper.rule.encode = func(a arrow.Array, to arrow.DataType) (arrow.ArrayData, error) {
		keys, err := key.encode(a)
		if err != nil {
			return nil, err
		}
		return array.NewData(to, a.Len(), []*memory.Buffer{nil}, []arrow.ArrayData{keys}, 0, 0), nil
	}
	wrapper.rule.decode = func(a arrow.Array, _ arrow.DataType) (arrow.ArrayData, error) {
		return key.decode(a.(*array.Struct).Field(0))
	}
	return wrapper
}

// refusals names the engines that cannot read a field.
func (n *node) refusals() (notes []string) {
	if engine := refusedBy(n.original); engine != "" && !arrowcast.IsLakeID(n.id) {
		notes = append(notes, fmt.Sprintf(unportableNote, engine))
	}
	for _, child := range n.children {
		notes = append(notes, child.refusals()...)
	}
	return notes
}

func (n *node) hasPortableForm() bool {
	return (refusedBy(n.original) != "" && arrowcast.IsLakeID(n.id)) || slices.ContainsFunc(n.children, (*node).hasPortableForm)
}
