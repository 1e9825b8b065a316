package rowcodec

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// Decode returns the record batch of rows that have one cell for each column of schema.
func Decode(schema *arrow.Schema, rows [][]byte) arrow.RecordBatch {
	builders := make([]builder, schema.NumFields())
	for c := range builders {
		builders[c] = newBuilder(schema.Field(c).Type, len(rows))
	}
	for _, row := range rows {
		appendCells(builders, row)
	}
	return finishBatch(schema, builders, len(rows))
}

// DecodeSome is [Decode] for the cells at ascending positions, whose columns are described by schema. It skips the other cells.
// packed says for each row whether it is in the form of [AppendPacked].
func DecodeSome(schema *arrow.Schema, positions []int, rows [][]byte, packed []bool) arrow.RecordBatch {
	builders := make([]builder, len(positions))
	for c := range builders {
		builders[c] = newBuilder(schema.Field(c).Type, len(rows))
	}
	for i, row := range rows {
		next := 0
		for c, position := range positions {
			if packed[i] {
				row = builders[c].appendPacked(skipPacked(row, position-next))
			} else {
				row = builders[c].appendCell(skipCells(row, position-next))
			}
			next = position + 1
		}
	}
	return finishBatch(schema, builders, len(rows))
}

func finishBatch(schema *arrow.Schema, builders []builder, rows int) arrow.RecordBatch {
	columns := make([]arrow.Array, len(builders))
	for c := range builders {
		columns[c] = array.MakeFromData(builders[c].finish())
	}
	return array.NewRecordBatch(schema, columns, int64(rows))
}

// builder turns values back into the buffers of an array.
type builder struct {
	t               arrow.DataType
	id              arrow.Type
	width, length   int
	offsetWidth     int
	nulls           []int
	offsets, values []byte
	children        []builder
}

func newBuilder(t arrow.DataType, capacity int) builder {
	b := builder{t: t, id: t.ID(), width: byteWidth(t)}
	switch b.id {
	case arrow.STRING, arrow.BINARY, arrow.LIST, arrow.MAP:
		b.offsetWidth = 4
	case arrow.LARGE_STRING, arrow.LARGE_BINARY, arrow.LARGE_LIST:
		b.offsetWidth = 8
	}
	b.offsets, b.values = make([]byte, b.offsetWidth, b.offsetWidth*(capacity+1)), make([]byte, 0, b.width*capacity)
	if nested, ok := t.(arrow.NestedType); ok {
		for _, f := range nested.Fields() {
			b.children = append(b.children, newBuilder(f.Type, capacity))
		}
	}
	return b
}

func appendCells(builders []builder, row []byte) {
	for i := range builders {
		row = builders[i].appendCell(row)
	}
}

// appendCell appends the first cell and returns the others. Without cells, below a null parent, it appends a zero value.
func (b *builder) appendCell(cells []byte) (rest []byte) {
	var value []byte
	if len(cells) > 0 {
		value, rest = NextCell(cells)
		if value == nil {
			b.nulls = append(b.nulls, b.length)
		}
	}
	if b.width > 0 && value != nil {
		b.values = append(b.values, value...)
	} else {
		b.appendOther(value)
	}
	b.length++
	return rest
}

func (b *builder) appendOther(value []byte) {
	switch b.id {
	case arrow.STRING, arrow.BINARY, arrow.LARGE_STRING, arrow.LARGE_BINARY:
		if len(value) > cap(b.values)-len(b.values) {
			b.values = slices.Grow(b.values, len(value)+len(b.values))
		}
		b.values = append(b.values, value...)
		b.appendOffset(len(b.values))
	case arrow.BOOL:
		if b.length%8 == 0 {
			b.values = append(b.values, 0)
		}
		bitutil.SetBitTo(b.values, b.length, value != nil && value[0] == 1)
	case arrow.LIST, arrow.LARGE_LIST, arrow.MAP:
		for len(value) > 0 {
			value = b.children[0].appendCell(value)
		}
		b.appendOffset(b.children[0].length)
	case arrow.FIXED_SIZE_LIST:
		for range b.t.(*arrow.FixedSizeListType).Len() {
			value = b.children[0].appendCell(value)
		}
	case arrow.STRUCT:
		appendCells(b.children, value)
	case arrow.SPARSE_UNION:
		if value == nil { // a union has no nulls of its own
			value, b.nulls = []byte{0, 0}, nil
		}
		b.values = append(b.values, byte(b.t.(arrow.UnionType).TypeCodes()[value[0]]))
		for c := range b.children {
			if c == int(value[0]) {
				b.children[c].appendCell(value[1:])
			} else {
				b.children[c].appendCell(nil)
			}
		}
	default:
		b.values = append(b.values, make([]byte, b.width)...)
	}
}

func (b *builder) appendOffset(offset int) {
	if b.offsetWidth == 8 {
		b.offsets = binary.LittleEndian.AppendUint64(b.offsets, uint64(offset))
	} else {
		b.offsets = binary.LittleEndian.AppendUint32(b.offsets, uint32(offset))
	}
}

func (b *builder) finish() arrow.ArrayData {
	if b.id == arrow.NULL {
		return array.NewNull(b.length).Data()
	}
	buffers := make([]*memory.Buffer, 1, 3)
	if len(b.nulls) > 0 {
		validity := slices.Repeat([]byte{0xFF}, (b.length+7)/8)
		for _, at := range b.nulls {
			bitutil.ClearBit(validity, at)
		}
		buffers[0] = memory.NewBufferBytes(validity)
	}
	if b.offsetWidth > 0 {
		buffers = append(buffers, memory.NewBufferBytes(b.offsets))
	}
	if _, nested := b.t.(arrow.NestedType); !nested || arrow.IsUnion(b.id) {
		buffers = append(buffers, memory.NewBufferBytes(b.values))
	}
	var children []arrow.ArrayData
	for c := range b.children {
		children = append(children, b.children[c].finish())
	}
	return array.NewData(b.t, b.length, buffers, children, len(b.nulls), 0)
}

// NullBytes estimates what a null takes in a decoded array, though its cell is one byte.
func NullBytes(t arrow.DataType) int {
	switch t := t.(type) {
	case *arrow.FixedSizeListType:
		return min(int(t.Len())*NullBytes(t.Elem()), math.MaxInt32)
	case arrow.NestedType:
		n := 1
		for _, f := range t.Fields() {
			n += NullBytes(f.Type)
		}
		return min(n, math.MaxInt32)
	}
	return max(byteWidth(t), 4)
}
