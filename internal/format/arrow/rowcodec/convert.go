package rowcodec

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
)

// Mapping says where a field of a converted value comes from.
type Mapping struct {
	// Source is the field's position in the parent that is converted, or -1 if that lacks it.
	Source int
	// Default is the value of a field that the parent lacks, encoded as by [Values], or nil for null.
	Default []byte
	// Children has a mapping for each of the target type's fields. Without it they keep their positions.
	Children []Mapping
	// Dropped has the positions of the source's fields that the target lacks.
	Dropped []int
	// Via is, for a value that becomes text or is read from it, the type that the text is made of. Children and Dropped then
	// describe the step between that type and the one that is not text. If it is nil, there is no such step.
	Via arrow.DataType
}

// Child returns the mapping of the target type's field i.
func (m Mapping) Child(i int) Mapping {
	if m.Children == nil {
		return Mapping{Source: i}
	}
	return m.Children[i]
}

// Moves reports whether a field at any depth is added, dropped or moved.
func (m Mapping) Moves() bool {
	for i, child := range m.Children {
		if child.Source != i || child.Moves() {
			return true
		}
	}
	return len(m.Dropped) > 0
}

// Drops reports whether a field at any depth is dropped.
func (m Mapping) Drops() bool {
	return len(m.Dropped) > 0 || slices.ContainsFunc(m.Children, Mapping.Drops)
}

// Converter appends the conversion of a value that is not null to dst. It is not safe for concurrent use.
type Converter func(dst, value []byte) ([]byte, error)

// NewRowConverter converts rows to a later version of their schema. It fails for a value that its new type cannot hold.
func NewRowConverter(from, to *arrow.Schema, m Mapping) Converter {
	return structConverter(from.Fields(), to.Fields(), m)
}

// newConverter returns nil if values keep their bytes.
func newConverter(from, to arrow.DataType, m Mapping) Converter {
	if from.ID() == arrow.NULL || (!m.Moves() && arrow.TypeEqual(from, to)) {
		return nil
	}
	if IsText(to) && !IsText(from) {
		return textConverter(from, m)
	}
	switch t := to.(type) {
	case *arrow.StructType:
		return structConverter(from.(*arrow.StructType).Fields(), t.Fields(), m)
	case arrow.ListLikeType:
		item := cellConverter(from.(arrow.ListLikeType).Elem(), t.ElemField(), m.Child(0))
		return func(dst, items []byte) (_ []byte, err error) {
			for len(items) > 0 && err == nil {
				var value []byte
				value, items = NextCell(items)
				dst, err = item(dst, value)
			}
			return dst, err
		}
	case arrow.UnionType:
		children := cellConverters(from.(arrow.UnionType).Fields(), t.Fields(), m)
		return func(dst, value []byte) ([]byte, error) {
			inner, _ := NextCell(value[1:])
			return children[value[0]](append(dst, value[0]), inner)
		}
	}
	cast := NewCast(from, to)
	if cast == nil { // strings and binaries
		return nil
	}
	converted := make([]byte, byteWidth(to))
	return func(dst, value []byte) ([]byte, error) {
		if !cast(converted, value) {
			return nil, fmt.Errorf("a value of type %s does not fit %s", from, to)
		}
		return append(dst, converted...), nil
	}
}

func structConverter(from, to []arrow.Field, m Mapping) Converter {
	fields, values := cellConverters(from, to, m), make([][]byte, len(from))
	return func(dst, cells []byte) (_ []byte, err error) {
		for i := range values {
			values[i], cells = NextCell(cells)
		}
		for i := 0; i < len(fields) && err == nil; i++ {
			if source := m.Child(i).Source; source >= 0 {
				dst, err = fields[i](dst, values[source])
			} else {
				dst = AppendCell(dst, m.Child(i).Default)
			}
		}
		return dst, err
	}
}

// cellFunc appends the cell of a converted value, which may be null.
type cellFunc func(dst, value []byte) ([]byte, error)

func cellConverters(from, to []arrow.Field, m Mapping) []cellFunc {
	converters := make([]cellFunc, len(to))
	for i, f := range to {
		if child := m.Child(i); child.Source >= 0 {
			converters[i] = cellConverter(from[child.Source].Type, f, child)
		}
	}
	return converters
}

func cellConverter(from arrow.DataType, to arrow.Field, m Mapping) cellFunc {
	convert, scratch := newConverter(from, to.Type, m), []byte{}
	return func(dst, value []byte) ([]byte, error) {
		if value == nil || convert == nil {
			return AppendCell(dst, value), nil
		}
		converted, err := convert(scratch[:0], value)
		if err != nil {
			return nil, fmt.Errorf("%q: %w", to.Name, err)
		}
		scratch = converted
		return AppendCell(dst, converted), nil
	}
}
