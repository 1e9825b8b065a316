package arrowcast

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// Indices that select no value.
const (
	null   = -1
	hidden = -2 // below a null parent: the zero value, which suits a field that is not nullable too
)

// gatherer copies selected values of any array into a plain one. Unlike arrow-go's take and cast kernels, it covers
// every nesting of encodings and counts each buffer before allocating it.
type gatherer struct {
	left   int    // bytes
	column string // for errors
	// lossless refuses a value in a field that the target lacks.
	lossless bool
	// retypes allows the conversions of [Retype].
	retypes bool
}

// abort unwinds the recursion to [gatherer.recover].
type abort struct{ err error }

func (g *gatherer) recover(err *error) {
	switch r := recover().(type) {
	case nil:
	case abort:
		*err = &ColumnError{Column: g.column, Err: r.err}
	default:
		panic(r)
	}
}

func (g *gatherer) charge(n int) {
	g.left -= n
	if g.left < 0 {
		panic(abort{fmt.Errorf("%w: it expands to more than %d bytes", arrowbatch.ErrTooLarge, maxConvertedBytes)})
	}
}

func (g *gatherer) bytes(n int) []byte {
	g.charge(n)
	return make([]byte, n)
}

func (g *gatherer) indices(n int) []int32 { return arrow.GetData[int32](g.bytes(4 * n)) }

func appendRange(indices []int32, from, to int64) []int32 {
	for i := from; i < to; i++ {
		indices = append(indices, int32(i))
	}
	return indices
}

// remap applies f to the indices of valid values of a.
func (g *gatherer) remap(a arrow.Array, indices []int32, f func(int) int) []int32 {
	out := g.indices(len(indices))
	for i, at := range indices {
		switch {
		case at < 0:
			out[i] = at
		case a.IsNull(int(at)):
			out[i] = null
		default:
			out[i] = int32(f(int(at)))
		}
	}
	return out
}

func (g *gatherer) gather(source arrow.Array, to arrow.DataType, m rowcodec.Mapping, indices []int32) arrow.ArrayData {
	n := len(indices)
	if to.ID() == arrow.NULL {
		if hasValue(source, indices) {
			panic(abort{mismatch("a value of type %s does not fit %s", source.DataType(), to)})
		}
		return array.NewNull(n).Data()
	}
	if rowcodec.IsText(to) && needsFormatting(source.DataType()) {
		return g.toText(source, to, m, indices)
	}
	if rowcodec.IsText(source.DataType()) && !rowcodec.IsText(to) {
		return g.fromText(source, to, m, indices)
	}
	if g.retypes && convertsAsText(source.DataType(), to) {
		texts := array.MakeFromData(g.toText(source, arrow.BinaryTypes.String, m, indices))
		return g.fromText(texts, to, m, positionsOf(g.indices(n), indices))
	}
	switch a := source.(type) {
	case array.ExtensionArray:
		return g.gather(a.Storage(), to, m, indices)
	case *array.Dictionary:
		return g.gather(a.Dictionary(), to, m, g.remap(a, indices, a.GetValueIndex))
	case *array.RunEndEncoded:
		return g.gather(a.Values(), to, m, g.remap(a, indices, a.GetPhysicalIndex))
	case *array.Null:
		empty := array.NewBuilder(memory.DefaultAllocator, to).NewArray()
		return g.gather(empty, to, rowcodec.Mapping{}, g.remap(a, indices, func(int) int { return null }))
	case array.Union:
		return g.union(a, to.(arrow.UnionType), m, indices)
	}
	if source.NullN() > 0 {
		indices = g.remap(source, indices, func(at int) int { return at })
	}
	validity, nulls := g.validity(indices)
	build := func(t arrow.DataType, children []arrow.ArrayData, values ...[]byte) arrow.ArrayData {
		buffers := []*memory.Buffer{validity}
		for _, b := range values {
			buffers = append(buffers, memory.NewBufferBytes(b))
		}
		return array.NewData(t, n, buffers, children, nulls, 0)
	}
	switch t := to.(type) {
	case *arrow.BooleanType:
		bits := g.bytes((n + 7) / 8)
		for i, at := range indices {
			bitutil.SetBitTo(bits, i, at >= 0 && source.(*array.Boolean).Value(int(at)))
		}
		return build(t, nil, bits)
	case arrow.BinaryDataType:
		offsets, values := g.binary(source, t, indices)
		return build(t, nil, offsets, values)
	case *arrow.StructType:
		return build(t, g.fields(source.(*array.Struct), t, m, indices))
	case *arrow.FixedSizeListType:
		return build(t, []arrow.ArrayData{g.fixedList(source.(array.ListLike), t, m, indices)})
	case arrow.ListLikeType:
		offsets, items := g.list(source.(array.ListLike), t, m, indices)
		return build(t, []arrow.ArrayData{items}, offsets)
	}
	if _, variable := source.DataType().(arrow.BinaryDataType); variable {
		return build(to, nil, g.fixedBinary(source, to, indices))
	}
	return build(to, nil, g.fixed(source, to, indices))
}

// hasValue reports whether any selected value is not null.
func hasValue(source arrow.Array, indices []int32) bool {
	if plainType(source.DataType()).ID() == arrow.NULL {
		return false
	}
	return slices.ContainsFunc(indices, func(at int32) bool { return at >= 0 && !isNull(source, int(at)) })
}

// isNull looks into a union, which has no nulls of its own.
func isNull(source arrow.Array, at int) bool {
	if union, ok := source.(*array.SparseUnion); ok {
		return isNull(union.Field(union.ChildID(at)), at)
	}
	return source.DataType().ID() == arrow.NULL || source.IsNull(at)
}

func (g *gatherer) validity(indices []int32) (bitmap *memory.Buffer, nulls int) {
	for i, at := range indices {
		if at != null {
			continue
		}
		nulls++
		if bitmap == nil {
			bitmap = memory.NewBufferBytes(g.bytes((len(indices) + 7) / 8))
			bitutil.SetBitsTo(bitmap.Bytes(), 0, int64(len(indices)), true)
		}
		bitutil.ClearBit(bitmap.Bytes(), i)
	}
	return bitmap, nulls
}

// fixed copies values of a fixed width, and casts them if the types differ.
func (g *gatherer) fixed(source arrow.Array, to arrow.DataType, indices []int32) []byte {
	from := source.DataType()
	fromWidth, width := from.(arrow.FixedWidthDataType).BitWidth()/8, to.(arrow.FixedWidthDataType).BitWidth()/8
	out := g.bytes(width * len(indices))
	if source.Len() == 0 {
		return out
	}
	var cast rowcodec.Cast
	if !arrow.TypeEqual(from, to) {
		cast = rowcodec.NewCast(from, to)
	}
	reparse := g.reparser(source, to)
	values := source.Data().Buffers()[1].Bytes()[source.Data().Offset()*fromWidth:]
	for i, at := range indices {
		if at < 0 {
			continue
		}
		value := values[int(at)*fromWidth:][:fromWidth]
		switch {
		case cast == nil && width == 8: // without a call, so that the processor waits for several cache misses at once
			*(*[8]byte)(out[i*8:]) = [8]byte(value)
		case cast == nil:
			copy(out[i*width:], value)
		case !cast(out[i*width:][:width], value) && !reparse(out[i*width:][:width], int(at)):
			panic(abort{refused(ErrOutOfRange, "a value of type %s does not fit %s", from, to)})
		}
	}
	return out
}

func (g *gatherer) fixedBinary(source arrow.Array, to arrow.DataType, indices []int32) []byte {
	width, value := to.(*arrow.FixedSizeBinaryType).ByteWidth, binaryValues(source)
	out := g.bytes(width * len(indices))
	for i, at := range indices {
		if at < 0 {
			continue
		}
		v := value(int(at))
		if len(v) != width {
			panic(abort{mismatch("a value of %d bytes does not fit %s", len(v), to)})
		}
		copy(out[i*width:], v)
	}
	return out
}

// offsets returns the offsets buffer of a variable-length type and the sum of the lengths.
func (g *gatherer) offsets(t arrow.DataType, indices []int32, length func(int) int) (buffer []byte, total int) {
	width := t.Layout().Buffers[1].ByteWidth
	buffer = g.bytes(width * (len(indices) + 1))
	for i, at := range indices {
		if at >= 0 {
			total += length(int(at))
		}
		binary.LittleEndian.PutUint32(buffer[(i+1)*width:], uint32(total)) // a larger total fails at its allocation
	}
	return buffer, total
}

// binaryValues returns the accessor of any string or binary array.
func binaryValues(source arrow.Array) func(int) string {
	switch a := source.(type) {
	case interface{ Value(int) string }:
		return a.Value
	case *array.FixedSizeBinary:
		return func(at int) string { return string(a.Value(at)) }
	}
	return source.(interface{ ValueString(int) string }).ValueString
}

func (g *gatherer) binary(source arrow.Array, to arrow.DataType, indices []int32) (offsets, values []byte) {
	value := binaryValues(source)
	offsets, total := g.offsets(to, indices, func(at int) int { return len(value(at)) })
	values = g.bytes(total)[:0]
	for _, at := range indices {
		if at >= 0 {
			values = append(values, value(int(at))...)
		}
	}
	return offsets, values
}

func (g *gatherer) child(source arrow.Array, f arrow.Field, m rowcodec.Mapping, indices []int32) arrow.ArrayData {
	data := g.gather(source, f.Type, m, indices)
	if !f.Nullable && data.NullN() > 0 {
		panic(abort{mismatch("field %q cannot be null", f.Name)})
	}
	return data
}

// repeat gives an encoded value to each index that selects one.
func (g *gatherer) repeat(t arrow.DataType, value []byte, indices []int32) arrow.ArrayData {
	first := g.indices(len(indices))
	for i, at := range indices {
		first[i] = min(at, 0)
	}
	return g.gather(Repeat(t, value, 1), t, rowcodec.Mapping{}, first)
}

func (g *gatherer) fields(source *array.Struct, to *arrow.StructType, m rowcodec.Mapping, indices []int32) (children []arrow.ArrayData) {
	inner := g.indices(len(indices))
	for i, at := range indices {
		inner[i] = at
		if at < 0 {
			inner[i] = hidden
		}
	}
	for i, f := range to.Fields() {
		if value := m.Child(i).Default; value != nil {
			children = append(children, g.repeat(f.Type, value, inner))
			continue
		}
		var field arrow.Array = array.NewNull(source.Len())
		if at := m.Child(i).Source; at >= 0 {
			field = source.Field(at)
		}
		children = append(children, g.child(field, f, m.Child(i), inner))
	}
	for _, at := range m.Dropped {
		if g.lossless && hasValue(source.Field(at), inner) {
			panic(abort{fmt.Errorf("field %q %w", source.DataType().(*arrow.StructType).Field(at).Name, ErrDropped)})
		}
	}
	return children
}

func (g *gatherer) list(source array.ListLike, to arrow.ListLikeType, m rowcodec.Mapping, indices []int32) ([]byte, arrow.ArrayData) {
	offsets, total := g.offsets(to, indices, func(at int) int {
		start, end := source.ValueOffsets(at)
		return int(end - start)
	})
	items := g.indices(total)[:0]
	for _, at := range indices {
		if at >= 0 {
			start, end := source.ValueOffsets(int(at))
			items = appendRange(items, start, end)
		}
	}
	return offsets, g.child(source.ListValues(), to.ElemField(), m.Child(0), items)
}

func (g *gatherer) fixedList(source array.ListLike, to *arrow.FixedSizeListType, m rowcodec.Mapping, indices []int32) arrow.ArrayData {
	items := g.indices(len(indices) * int(to.Len()))[:0]
	for _, at := range indices {
		if at < 0 {
			for range to.Len() {
				items = append(items, hidden)
			}
			continue
		}
		start, end := source.ValueOffsets(int(at))
		if end-start != int64(to.Len()) {
			panic(abort{mismatch("a list of %d items does not fit %s", end-start, to)})
		}
		items = appendRange(items, start, end)
	}
	return g.child(source.ListValues(), to.ElemField(), m.Child(0), items)
}

func (g *gatherer) union(source array.Union, to arrow.UnionType, m rowcodec.Mapping, indices []int32) arrow.ArrayData {
	codes, inner := g.bytes(len(indices)), make([][]int32, to.NumFields())
	for c := range inner {
		inner[c] = g.indices(len(indices))[:0]
	}
	for i, at := range indices {
		child := 0 // a union has no nulls of its own
		if at >= 0 {
			child = source.ChildID(int(at))
			if dense, ok := source.(*array.DenseUnion); ok {
				at = dense.ValueOffset(int(at))
			}
		}
		codes[i] = byte(to.TypeCodes()[child])
		for c := range inner {
			if c == child {
				inner[c] = append(inner[c], at)
			} else {
				inner[c] = append(inner[c], hidden)
			}
		}
	}
	buffers := []*memory.Buffer{nil, memory.NewBufferBytes(codes)}
	var children []arrow.ArrayData
	for c, f := range to.Fields() {
		children = append(children, g.gather(source.Field(c), f.Type, m.Child(c), inner[c]))
	}
	return array.NewData(to, len(indices), buffers, children, 0, 0)
}
