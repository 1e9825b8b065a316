package arrowtext

import (
	"slices"
	"time"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// Convert returns the values of a in the type of the field, by way of their text, so that the rules of a Parser apply. With an
// error it returns the rows before the offending one. The caller releases the result.
func Convert(a arrow.Array, to arrow.Field) (arrow.Array, error) {
	return Conversion{}.Convert(a, to)
}

// Conversion holds the options of Convert.
type Conversion struct {
	// Epoch and IgnoreExtra are as in Style.
	Epoch       time.Duration
	IgnoreExtra bool
	// Omitted, if set, reports the rows in which a null is Omitted.
	Omitted func(row int) bool
}

// Convert is the function Convert, with options.
func (c Conversion) Convert(a arrow.Array, to arrow.Field) (arrow.Array, error) {
	if e, ok := a.(array.ExtensionArray); ok && arrow.TypeEqual(e.Storage().DataType(), to.Type) {
		a = e.Storage()
	}
	if arrow.TypeEqual(a.DataType(), to.Type) && (to.Nullable || a.NullN() == 0) {
		a.Retain()
		return a, nil
	}
	return c.rebuild(a, to)
}

// Rebuild is Convert, but copies even an array that has the right type. In the copy, nulls hide no list elements.
func Rebuild(a arrow.Array, to arrow.Field) (arrow.Array, error) {
	return Conversion{}.rebuild(a, to)
}

func (c Conversion) rebuild(a arrow.Array, to arrow.Field) (arrow.Array, error) {
	b := array.NewBuilder(memory.DefaultAllocator, to.Type)
	defer b.Release()
	parse := NewParser(b, to.Nullable, Style{Decimal: '.', Epoch: c.Epoch, IgnoreExtra: c.IgnoreExtra})
	var text []byte
	for i := range a.Len() {
		var v Value
		if values, at, null := resolve(a, i); !null {
			text = appendFor(text[:0], values, at, to.Type)
			v = Value{string(text), Untyped}
		} else if c.Omitted != nil && c.Omitted(i) {
			v.Kind = Omitted
		}
		if err := parse(v); err != nil {
			return finish(b, i), err
		}
	}
	return b.NewArray(), nil
}

// appendFor is AppendText, except that a value keeps its bytes between string and binary columns.
func appendFor(dst []byte, a arrow.Array, i int, to arrow.DataType) []byte {
	toString := to.ID() == arrow.STRING || to.ID() == arrow.LARGE_STRING
	switch a := a.(type) {
	case interface{ Value(int) []byte }:
		if toString && utf8.Valid(a.Value(i)) {
			return append(dst, a.Value(i)...)
		}
	case interface{ Value(int) string }:
		if !toString && IsText(to) {
			return appendBytes(dst, []byte(a.Value(i)))
		}
	}
	return AppendText(dst, a, i)
}

// finish returns the first rows of b and resets it. The caller releases the result.
func finish(b array.Builder, rows int) arrow.Array {
	all := b.NewArray()
	defer all.Release()
	return array.NewSlice(all, 0, int64(rows))
}

// MapType returns t without dictionary, run-end and view encodings or 64-bit offsets, and with leaf applied to every type in
// it that is no variable-size list, map or struct.
func MapType(t arrow.DataType, leaf func(arrow.DataType) arrow.DataType) arrow.DataType {
	field := func(f arrow.Field) arrow.Field {
		f.Type = MapType(f.Type, leaf)
		return f
	}
	switch t := t.(type) {
	case *arrow.DictionaryType:
		return MapType(t.ValueType, leaf)
	case *arrow.RunEndEncodedType:
		return MapType(t.Encoded(), leaf)
	case *arrow.StringViewType, *arrow.LargeStringType:
		return leaf(arrow.BinaryTypes.String)
	case *arrow.BinaryViewType, *arrow.LargeBinaryType:
		return leaf(arrow.BinaryTypes.Binary)
	case *arrow.MapType:
		m := arrow.MapOfFields(field(t.KeyField()), field(t.ItemField()))
		m.KeysSorted = t.KeysSorted
		return m
	case *arrow.FixedSizeListType:
		return leaf(arrow.FixedSizeListOfField(t.Len(), field(t.ElemField())))
	case arrow.ListLikeType:
		return arrow.ListOfField(field(t.ElemField()))
	case *arrow.StructType:
		fields := t.Fields()
		for i, f := range fields {
			fields[i] = field(f)
		}
		return arrow.StructOf(fields...)
	}
	return leaf(t)
}

// Concrete replaces the null types in an inferred type by string, which can take whatever comes later.
func Concrete(t arrow.DataType) arrow.DataType {
	return MapType(t, func(t arrow.DataType) arrow.DataType {
		if t.ID() == arrow.NULL {
			return arrow.BinaryTypes.String
		}
		return t
	})
}

// Unify returns the type for a column that has type a in one file and b in another.
func Unify(a, b arrow.DataType) arrow.DataType {
	if a.ID() > b.ID() { // null < integers < floats < dates < timestamps < decimals
		a, b = b, a
	}
	switch x, y := a.ID(), b.ID(); {
	case x == arrow.NULL || arrow.TypeEqual(a, b) || (x == arrow.DATE32 && y == arrow.TIMESTAMP):
		return b
	case arrow.IsInteger(x) && arrow.IsInteger(y):
		if x == arrow.UINT64 || y == arrow.UINT64 {
			return decimalOf(38, 0)
		}
		return arrow.PrimitiveTypes.Int64
	case IsNumber(a) && arrow.IsFloating(y):
		return arrow.PrimitiveTypes.Float64
	case arrow.IsInteger(x) && y == arrow.DECIMAL128:
		return decimalOf(38, int(b.(*arrow.Decimal128Type).Scale))
	case x != y:
	case x == arrow.DECIMAL128:
		return decimalOf(38, int(max(a.(*arrow.Decimal128Type).Scale, b.(*arrow.Decimal128Type).Scale)))
	case x == arrow.TIMESTAMP:
		if s, t := a.(*arrow.TimestampType), b.(*arrow.TimestampType); (s.TimeZone == "") == (t.TimeZone == "") {
			return &arrow.TimestampType{Unit: max(s.Unit, t.Unit), TimeZone: s.TimeZone}
		}
	case x == arrow.LIST:
		return arrow.ListOf(Unify(a.(*arrow.ListType).Elem(), b.(*arrow.ListType).Elem()))
	case x == arrow.STRUCT:
		return arrow.StructOf(UnifyFields(a.(*arrow.StructType).Fields(), b.(*arrow.StructType).Fields())...)
	}
	return arrow.BinaryTypes.String
}

// UnifyFields returns the fields of a and then the new ones of b, by name, all nullable.
func UnifyFields(a, b []arrow.Field) []arrow.Field {
	all := slices.Clone(a)
	for _, f := range b {
		if i := slices.IndexFunc(a, func(g arrow.Field) bool { return g.Name == f.Name }); i >= 0 {
			all[i].Type = Unify(a[i].Type, f.Type)
		} else {
			all = append(all, f)
		}
	}
	for i := range all {
		all[i].Nullable = true
	}
	return all
}
