// Package arrowcast converts Arrow data to a table's schema without changing any value: it expands dictionary, view
// and run-end encodings, matches columns by name or field id, and selects rows.
//
// Results live on the Go heap or share the input's buffers.
package arrowcast

import (
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/compute"

	"github.com/tidemark-io/tidemark/meta/tableschema"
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
		if key != tableschema.FieldIDKey && !strings.HasPrefix(key, arrowExtension) && !strings.HasPrefix(key, "_PL_") { // Polars' encodings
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

// Castable reports whether values of one plain type convert to another, provided that each fits.
func Castable(from, to arrow.DataType) bool { return compatible(from, to, true) }

// compatible compares plain types. Without casts they may differ only in the width of offsets and in nullability.
func compatible(from, to arrow.DataType, casts bool) bool {
	both := func(ids ...arrow.Type) bool { return slices.Contains(ids, from.ID()) && slices.Contains(ids, to.ID()) }
	children := func(named bool) bool {
		return slices.EqualFunc(from.(arrow.NestedType).Fields(), to.(arrow.NestedType).Fields(), func(a, b arrow.Field) bool {
			return (!named || a.Name == b.Name) && compatible(a.Type, b.Type, casts)
		})
	}
	switch {
	case arrow.TypeEqual(from, to), from.ID() == arrow.NULL, both(arrow.STRING, arrow.LARGE_STRING), both(arrow.BINARY, arrow.LARGE_BINARY):
		return true
	case both(arrow.LIST, arrow.LARGE_LIST, arrow.FIXED_SIZE_LIST), both(arrow.MAP):
		return children(false)
	case both(arrow.STRUCT), both(arrow.SPARSE_UNION):
		return children(true)
	case !casts || !compute.CanCast(from, to):
		return false
	case both(arrow.TIMESTAMP): // a wall-clock time is not an instant
		return (from.(*arrow.TimestampType).TimeZone == "") == (to.(*arrow.TimestampType).TimeZone == "")
	case both(arrow.FLOAT16, arrow.FLOAT32, arrow.FLOAT64):
		return from.ID() < to.ID()
	}
	number := func(id arrow.Type) bool { return arrow.IsInteger(id) || id == arrow.FLOAT32 || id == arrow.FLOAT64 }
	return number(from.ID()) && number(to.ID()) || both(arrow.DECIMAL128, arrow.DECIMAL256) ||
		both(arrow.DATE32, arrow.DATE64) || both(arrow.TIME32, arrow.TIME64) || both(arrow.DURATION)
}
