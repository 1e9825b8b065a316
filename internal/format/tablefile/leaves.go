package tablefile

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
)

// childFields returns the fields within a list, map or struct type, and nil for a leaf.
func childFields(t arrow.DataType) []arrow.Field {
	switch t := t.(type) {
	case arrow.ExtensionType:
		return childFields(t.StorageType())
	case arrow.ListLikeType:
		return []arrow.Field{t.ElemField()}
	case *arrow.StructType:
		return t.Fields()
	}
	return nil
}

// withChildFields returns t with other childFields. An extension type that changes becomes its storage type.
func withChildFields(t arrow.DataType, fields []arrow.Field) arrow.DataType {
	if slices.EqualFunc(childFields(t), fields, arrow.Field.Equal) {
		return t
	}
	switch t := t.(type) {
	case arrow.ExtensionType:
		return withChildFields(t.StorageType(), fields)
	case *arrow.MapType:
		entry := childFields(fields[0].Type)
		return arrow.MapOfFields(entry[0], entry[1])
	case *arrow.FixedSizeListType:
		return arrow.FixedSizeListOfField(t.Len(), fields[0])
	case *arrow.LargeListType:
		return arrow.LargeListOfField(fields[0])
	case arrow.ListLikeType:
		return arrow.ListOfField(fields[0])
	}
	return arrow.StructOf(fields...)
}

// mapLeafTypes replaces the type of each leaf. Leaves are numbered from 0, depth first, as Parquet numbers its columns.
func mapLeafTypes(fields []arrow.Field, replace func(leaf int, t arrow.DataType) arrow.DataType) []arrow.Field {
	leaf := 0
	var walk func([]arrow.Field) []arrow.Field
	walk = func(fields []arrow.Field) []arrow.Field {
		fields = slices.Clone(fields)
		for i, f := range fields {
			if children := childFields(f.Type); len(children) > 0 {
				fields[i].Type = withChildFields(f.Type, walk(children))
				continue
			}
			fields[i].Type = replace(leaf, f.Type)
			leaf++
		}
		return fields
	}
	return walk(fields)
}

// mapLeaves replaces each leaf of an array, depth first, by an array of the same length.
func mapLeaves(d arrow.ArrayData, replace func(arrow.ArrayData) arrow.ArrayData) arrow.ArrayData {
	fields := childFields(d.DataType())
	if len(fields) == 0 {
		return replace(d)
	}
	children := make([]arrow.ArrayData, len(fields))
	for i, child := range d.Children() {
		children[i] = mapLeaves(child, replace)
		fields[i].Type = children[i].DataType()
	}
	return array.NewData(withChildFields(d.DataType(), fields), d.Len(), d.Buffers(), children, d.NullN(), d.Offset())
}

// leafTypes returns the types of the leaves of a field.
func leafTypes(f arrow.Field) (types []arrow.DataType) {
	mapLeafTypes([]arrow.Field{f}, func(_ int, t arrow.DataType) arrow.DataType {
		types = append(types, t)
		return t
	})
	return types
}
