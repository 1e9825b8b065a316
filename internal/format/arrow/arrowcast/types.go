// Package arrowcast converts Arrow data to a table's schema without changing any value: it expands dictionary, view
// and run-end encodings, matches columns by name or field id, and selects rows.
//
// Results live on the Go heap or share the input's buffers.
package arrowcast

import (
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/tableschema"
)

// PlainSchema returns the schema of a table for the given input: no encodings, extension types or field ids.
func PlainSchema(schema *arrow.Schema) *arrow.Schema {
	fields := schema.Fields()
	for i, f := range fields {
		fields[i] = plainField(keepExtension(f))
	}
	return arrow.NewSchema(fields, new(schema.Metadata()))
}

func plainFields(fields []arrow.Field) []arrow.Field {
	plain := make([]arrow.Field, len(fields))
	for i, f := range fields {
		plain[i] = plainField(f)
	}
	return plain
}

func plainField(f arrow.Field) arrow.Field {
	var keys, values []string
	for i, key := range f.Metadata.Keys() {
		identifies := key == tableschema.FieldIDKey || key == tableschema.PreviousPositionKey
		if !identifies && !strings.HasPrefix(key, arrowExtension) && !strings.HasPrefix(key, "_PL_") { // Polars' encodings
			keys, values = append(keys, key), append(values, f.Metadata.Values()[i])
		}
	}
	t := plainType(f.Type)
	return arrow.Field{Name: f.Name, Type: t, Nullable: f.Nullable || t.ID() == arrow.NULL, Metadata: arrow.NewMetadata(keys, values)}
}

func plainType(t arrow.DataType) arrow.DataType {
	switch t := t.(type) {
	case arrow.ExtensionType:
		return plainType(t.StorageType())
	case *arrow.DictionaryType:
		return plainType(t.ValueType)
	case *arrow.RunEndEncodedType:
		return plainType(t.Encoded())
	case *arrow.StringViewType:
		return arrow.BinaryTypes.String
	case *arrow.BinaryViewType:
		return arrow.BinaryTypes.Binary
	case *arrow.MapType:
		m := arrow.MapOf(plainType(t.KeyType()), plainType(t.ItemType()))
		m.SetItemNullable(t.ItemField().Nullable)
		m.KeysSorted = t.KeysSorted
		return m
	case *arrow.FixedSizeListType:
		return arrow.FixedSizeListOfField(t.Len(), plainField(t.ElemField()))
	case *arrow.LargeListType:
		return arrow.LargeListOfField(plainField(t.ElemField()))
	case arrow.ListLikeType:
		return arrow.ListOfField(plainField(t.ElemField()))
	case *arrow.StructType:
		return arrow.StructOf(plainFields(t.Fields())...)
	case arrow.UnionType: // the rows of a dense union can share a value, as those of a dictionary do
		return arrow.SparseUnionOf(plainFields(t.Fields()), t.TypeCodes())
	}
	return t
}

// Children returns the fields of a struct or union, the element of a list, or the key and value of a map.
func Children(t arrow.DataType) []arrow.Field {
	switch t := t.(type) {
	case *arrow.MapType:
		return []arrow.Field{t.KeyField(), t.ItemField()}
	case arrow.NestedType:
		return t.Fields()
	}
	return nil
}

// WithChildren returns a plain type with other [Children].
func WithChildren(t arrow.DataType, children []arrow.Field) arrow.DataType {
	switch t := t.(type) {
	case *arrow.MapType:
		m := arrow.MapOfFields(children[0], children[1])
		m.KeysSorted = t.KeysSorted
		return m
	case *arrow.FixedSizeListType:
		return arrow.FixedSizeListOfField(t.Len(), children[0])
	case *arrow.LargeListType:
		return arrow.LargeListOfField(children[0])
	case *arrow.ListType:
		return arrow.ListOfField(children[0])
	case *arrow.StructType:
		return arrow.StructOf(children...)
	case *arrow.SparseUnionType:
		return arrow.SparseUnionOf(children, t.TypeCodes())
	}
	return t
}
