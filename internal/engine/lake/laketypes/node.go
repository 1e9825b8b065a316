package laketypes

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/tableschema"
)

// node is a column or nested field.
type node struct {
	id       int32
	original arrow.DataType
	cast     arrow.Field // after the first step
	stored   arrow.Field // after the second, with field ids
	rule     rule        // zero if the second step changes nothing
	renamed  bool        // engines see it under another name
	// countsTime is set for a time that is stored as a number.
	countsTime bool
	children   []*node
}

// builder builds the nodes of one column.
type builder struct {
	ids     map[int32][]int32 // of the children of each nested field
	castIDs map[int32][]int32 // filled with those of the cast type
	renamed map[int32]string  // the names that engines see in place of the table's
	exact   bool              // build the exact copy
}

// FieldID returns the id of a stored field.
func FieldID(f arrow.Field) int32 {
	text, _ := f.Metadata.GetValue(tableschema.FieldIDKey)
	id, _ := strconv.ParseInt(text, 10, 32)
	return int32(id)
}

// StoredField returns a field with an id.
func StoredField(name string, t arrow.DataType, nullable bool, id int32) arrow.Field {
	return arrowcast.WithMetadata(arrow.Field{Name: name, Type: t, Nullable: nullable}, tableschema.FieldIDKey, strconv.Itoa(int(id)))
}

func (b builder) field(name string, t arrow.DataType, nullable bool, id int32) arrow.Field {
	if b.exact {
		id += HiddenIDs
	}
	return StoredField(name, t, nullable, id)
}

func derivedID(parent int32, position int) int32 { return derivedIDs + 4*parent + int32(position) }

func (b builder) build(f arrow.Field, id int32, path string) (*node, error) {
	if id >= maxFieldID {
		return nil, unsupported("the table has had more than %d fields", maxFieldID)
	}
	n := &node{id: id, original: f.Type}
	var cast, stored arrow.DataType
	var err error
	if arrow.IsNested(f.Type.ID()) {
		cast, stored, err = b.nested(n, path)
	} else {
		cast, stored, err = b.leaf(n, f, path)
	}
	if err != nil {
		return nil, err
	}
	n.cast = arrow.Field{Name: f.Name, Type: cast, Nullable: f.Nullable}
	n.renamed = b.renamed[id] != ""
	n.stored = b.field(cmp.Or(b.renamed[id], f.Name), stored, f.Nullable, id)
	return n, nil
}

func (b builder) nested(n *node, path string) (cast, stored arrow.DataType, err error) {
	if err := b.buildChildren(n, path); err != nil {
		return nil, nil, err
	}
	var ids []int32
	var casts, stores []arrow.Field
	for _, child := range n.children {
		ids = append(ids, child.id)
		casts = append(casts, child.cast)
		stores = append(stores, child.stored)
	}
	b.castIDs[n.id] = ids
	switch t := n.original.(type) {
	case *arrow.StructType:
		return arrow.StructOf(casts...), arrow.StructOf(stores...), nil
	case *arrow.MapType:
		if refusedBy(t) != "" && arrowcast.IsLakeID(n.id) {
			n.children[0] = b.wrapKey(n.id, n.children[0])
			stores[0] = n.children[0].stored
		}
		return arrow.MapOfFields(casts[0], casts[1]), arrow.MapOfFields(stores[0], stores[1]), nil
	case *arrow.SparseUnionType:
		for i := range stores {
			stores[i].Nullable = true
		}
		tag := b.field(unionTag, arrow.PrimitiveTypes.Int32, false, derivedID(n.id, 0))
		n.rule = unionRule(n)
		return arrow.SparseUnionOf(casts, t.TypeCodes()), arrow.StructOf(slices.Insert(stores, 0, tag)...), nil
	}
	stores[0].Name = "element"
	return arrow.ListOfField(casts[0]), arrow.ListOfField(stores[0]), nil
}

func (b builder) buildChildren(n *node, path string) error {
	isStruct, isUnion := n.original.ID() == arrow.STRUCT, n.original.ID() == arrow.SPARSE_UNION
	taken := map[string]bool{unionTag: isUnion}
	for i, f := range arrowcast.Children(n.original) {
		if (isStruct || isUnion) && (f.Name == "" || taken[f.Name]) {
			return unsupported("%q: the field name %q is empty or taken", path, f.Name)
		}
		taken[f.Name] = true
		if isStruct && f.Type.ID() == arrow.NULL {
			continue
		}
		child, err := b.build(f, b.ids[n.id][i], path+"."+f.Name)
		if err != nil {
			return err
		}
		n.children = append(n.children, child)
	}
	if isStruct && len(n.children) == 0 { // Parquet has no empty groups
		id, t := derivedID(n.id, 0), arrow.FixedWidthTypes.Boolean
		cast := arrow.Field{Name: "_empty", Type: t, Nullable: true}
		n.children = []*node{{id: id, original: t, cast: cast, stored: b.field(cast.Name, t, true, id)}}
	}
	return nil
}

// rounds reports whether engines see less than the whole value.
func (n *node) rounds() bool { return n.rule.rounds || slices.ContainsFunc(n.children, (*node).rounds) }

func (n *node) notes() (notes []string) {
	if n.countsTime {
		notes = append(notes, timeNote)
	}
	if n.rule.note != "" {
		notes = append(notes, n.rule.note)
	}
	for _, child := range n.children {
		notes = append(notes, child.notes()...)
	}
	return slices.Compact(notes)
}

func (n *node) renames() (notes []string) {
	if n.renamed {
		notes = append(notes, fmt.Sprintf("engines see the name %q as %q", n.cast.Name, n.stored.Name))
	}
	for _, child := range n.children {
		notes = append(notes, child.renames()...)
	}
	return notes
}

func (n *node) encode(a arrow.Array) (arrow.ArrayData, error) {
	if n.rule.encode != nil {
		return n.rule.encode(a, n.stored.Type)
	}
	return n.rebuild(a.Data(), n.stored.Type, (*node).encode)
}

func (n *node) decode(a arrow.Array) (arrow.ArrayData, error) {
	if !sameLayout(a.DataType(), n.stored.Type) {
		return nil, fmt.Errorf("the file has the type %s instead of %s", a.DataType(), n.stored.Type)
	}
	if n.rule.decode != nil {
		return n.rule.decode(a, n.cast.Type)
	}
	return n.rebuild(a.Data(), n.cast.Type, (*node).decode)
}

func sameLayout(a, b arrow.DataType) bool {
	storage := func(t arrow.DataType) arrow.DataType {
		if extension, ok := t.(arrow.ExtensionType); ok {
			return extension.StorageType()
		}
		return t
	}
	return storage(a).ID() == storage(b).ID() && len(arrowcast.Children(a)) == len(arrowcast.Children(b))
}

// rebuild gives the buffers of data another type, and converts its children.
func (n *node) rebuild(data arrow.ArrayData, to arrow.DataType, convert func(*node, arrow.Array) (arrow.ArrayData, error)) (arrow.ArrayData, error) {
	parent := data
	mapType, isMap := to.(*arrow.MapType)
	if isMap {
		parent = data.Children()[0]
	}
	var children []arrow.ArrayData
	for i, child := range n.children {
		converted, err := convert(child, array.MakeFromData(parent.Children()[i]))
		if err != nil {
			return nil, err
		}
		children = append(children, converted)
	}
	if isMap {
		children = []arrow.ArrayData{retype(parent, mapType.Elem(), children)}
	}
	return retype(data, to, children), nil
}

func retype(data arrow.ArrayData, to arrow.DataType, children []arrow.ArrayData) arrow.ArrayData {
	return array.NewData(to, data.Len(), data.Buffers(), children, data.NullN(), data.Offset())
}
