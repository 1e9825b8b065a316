package decode

import (
	"encoding/binary"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

type layout uint8

const (
	layoutNull  layout = iota
	layoutFixed        // a boolean takes one byte until the array is made
	layoutBytes        // strings too
	layoutList         // maps too, whose child is a struct of key and value
	layoutStruct
)

// column collects the values of one field. Unlike arrow-go's builders, it can take back a row that has failed half way.
type column struct {
	field    arrow.Field
	layout   layout
	width    int // of a fixed value, in bytes
	weight   int // bytes of one value or null, without the contents of strings and lists
	children []*column
	// isSparse lets the children of a struct be shorter than it is, so that a row costs nothing for the fields that it lacks. The
	// missing rows are null, and [column.padTo] adds them before a child gets a value.
	isSparse bool

	length int
	nulls  []int32 // ascending rows
	data   []byte
	ends   []int32 // for each row, where it ends in data or in the child
}

// newColumn takes one child for a list or map, and one for each field of a struct.
func newColumn(field arrow.Field, children ...*column) *column {
	const nullAndEnd = 8
	c := &column{field: field, children: children, weight: nullAndEnd}
	switch t := field.Type.(type) {
	case *arrow.NullType:
	case *arrow.StructType:
		c.layout = layoutStruct
		for _, child := range children {
			c.weight += child.weight
		}
	case arrow.ListLikeType:
		c.layout = layoutList
	case arrow.FixedWidthDataType:
		c.layout, c.width = layoutFixed, max(t.Bytes(), 1)
		c.weight += c.width
	default:
		c.layout = layoutBytes
	}
	return c
}

func nullable(name string, t arrow.DataType, metadata arrow.Metadata) arrow.Field {
	return arrow.Field{Name: name, Type: t, Nullable: true, Metadata: metadata}
}

func structColumn(name string, metadata arrow.Metadata, children []*column) *column {
	fields := make([]arrow.Field, len(children))
	for i, child := range children {
		fields[i] = child.field
	}
	return newColumn(nullable(name, arrow.StructOf(fields...), metadata), children...)
}

func listColumn(name string, metadata arrow.Metadata, element *column) *column {
	return newColumn(nullable(name, arrow.ListOfField(element.field), metadata), element)
}

func mapColumn(name string, metadata arrow.Metadata, key, value *column) *column {
	key.field.Nullable = false
	t := arrow.MapOfFields(key.field, value.field)
	return newColumn(nullable(name, t, metadata), newColumn(t.ElemField(), key, value))
}

func (c *column) addBool(v bool) {
	var b byte
	if v {
		b = 1
	}
	c.data = append(c.data, b)
	c.length++
}

func (c *column) add32(v uint32) {
	c.data = binary.LittleEndian.AppendUint32(c.data, v)
	c.length++
}

func (c *column) add64(v uint64) {
	c.data = binary.LittleEndian.AppendUint64(c.data, v)
	c.length++
}

func (c *column) addFixed(v []byte) {
	c.data = append(c.data, v...)
	c.length++
}

func addBytes[T string | []byte](c *column, v T) {
	c.data = append(c.data, v...)
	c.endBytes()
}

// addString adds valid UTF-8. path names the value's place if the value was written as bytes, and empty if as a string.
func (c *column) addString(v []byte, path string) error {
	switch {
	case utf8.Valid(v):
		addBytes(c, v)
		return nil
	case path != "":
		return &inexactError{path: path, needs: arrow.BinaryTypes.Binary, reason: errNotUTF8.Error()}
	}
	return errNotUTF8
}

// endBytes makes a row of what was appended to data.
func (c *column) endBytes() {
	c.ends = append(c.ends, int32(len(c.data)))
	c.length++
}

// endList makes a row of what was added to the child.
func (c *column) endList() {
	c.ends = append(c.ends, int32(c.children[0].length))
	c.length++
}

// endStruct makes a row of what was added to the children. The others are null.
func (c *column) endStruct() {
	c.length++
	if c.isSparse {
		return
	}
	for _, child := range c.children {
		child.padTo(c.length)
	}
}

// padTo adds nulls until the column has some number of rows.
func (c *column) padTo(rows int) {
	for c.length < rows {
		c.addNull()
	}
}

func (c *column) addNull() {
	c.nulls = append(c.nulls, int32(c.length))
	switch c.layout {
	case layoutFixed:
		c.data = append(c.data, make([]byte, c.width)...)
	case layoutBytes, layoutList:
		c.ends = append(c.ends, int32(c.start(c.length)))
	case layoutStruct:
		c.endStruct()
		return
	}
	c.length++
}

func (c *column) lastIsNull() bool {
	return len(c.nulls) > 0 && int(c.nulls[len(c.nulls)-1]) == c.length-1
}

func (c *column) start(row int) int {
	if row == 0 {
		return 0
	}
	return int(c.ends[row-1])
}

// value returns a row of a column that is not nested.
func (c *column) value(row int) []byte {
	if c.layout == layoutFixed {
		return c.data[row*c.width:][:c.width]
	}
	return c.data[c.start(row):c.ends[row]]
}

// truncate keeps the first rows, and nothing of an unfinished one.
func (c *column) truncate(rows int) {
	rows = min(rows, c.length)
	kept, _ := slices.BinarySearch(c.nulls, int32(rows))
	c.nulls, c.length = c.nulls[:kept], rows
	switch c.layout {
	case layoutFixed:
		c.data = c.data[:rows*c.width]
	case layoutBytes:
		c.data, c.ends = c.data[:c.start(rows)], c.ends[:rows]
	case layoutList:
		c.ends = c.ends[:rows]
		c.children[0].truncate(c.start(rows))
	case layoutStruct:
		for _, child := range c.children {
			child.truncate(rows)
		}
	}
}

// uniqueKeys fails if the unfinished row of a map repeats a key.
func (c *column) uniqueKeys() error {
	const linearSearch = 16
	keys, from := c.children[0].children[0], c.start(c.length)
	var seen map[string]bool
	if keys.length-from > linearSearch {
		seen = make(map[string]bool, keys.length-from)
	}
	for row := from; row < keys.length; row++ {
		key := keys.value(row)
		repeated := seen[string(key)]
		if seen != nil {
			seen[string(key)] = true
		}
		for before := from; seen == nil && before < row && !repeated; before++ {
			repeated = string(keys.value(before)) == string(key)
		}
		if repeated {
			return fmt.Errorf("the key %s occurs twice", arrowtext.Quote(string(key)))
		}
	}
	return nil
}

// finish returns a copy of the rows on the Go heap, and empties the column.
func (c *column) finish() arrow.ArrayData {
	buffers := []*memory.Buffer{c.validity()}
	switch {
	case c.field.Type.ID() == arrow.BOOL:
		buffers = append(buffers, packBits(c.data))
	case c.layout == layoutFixed:
		buffers = append(buffers, memory.NewBufferBytes(slices.Clone(c.data)))
	case c.layout == layoutBytes:
		buffers = append(buffers, c.offsets(), memory.NewBufferBytes(slices.Clone(c.data)))
	case c.layout == layoutList:
		buffers = append(buffers, c.offsets())
	}
	var children []arrow.ArrayData
	var zeros []byte
	for _, child := range c.children {
		switch {
		case !c.isSparse:
			children = append(children, child.finish())
		case child.length > 0:
			child.padTo(c.length)
			children = append(children, child.finish())
		default:
			children = append(children, child.allNull(c.length, &zeros))
		}
	}
	data := array.NewData(c.field.Type, c.length, buffers, children, len(c.nulls), 0)
	c.length, c.nulls, c.data, c.ends = 0, c.nulls[:0], c.data[:0], c.ends[:0]
	return data
}

// allNull returns rows of nulls without adding them. Its buffers are the start of zeros, which it enlarges as needed, so that many
// columns can share their memory.
func (c *column) allNull(rows int, zeros *[]byte) arrow.ArrayData {
	buffer := func(size int) *memory.Buffer {
		if len(*zeros) < size {
			*zeros = make([]byte, size)
		}
		return memory.NewBufferBytes((*zeros)[:size:size])
	}
	bitmapBytes, offsetBytes := int(bitutil.BytesForBits(int64(rows))), (rows+1)*arrow.Int32SizeBytes
	buffers := []*memory.Buffer{buffer(bitmapBytes)}
	childRows := rows
	switch {
	case c.layout == layoutNull:
		buffers[0] = nil
	case c.field.Type.ID() == arrow.BOOL:
		buffers = append(buffers, buffer(bitmapBytes))
	case c.layout == layoutFixed:
		buffers = append(buffers, buffer(rows*c.width))
	case c.layout == layoutBytes:
		buffers = append(buffers, buffer(offsetBytes), buffer(0))
	case c.layout == layoutList:
		buffers = append(buffers, buffer(offsetBytes))
		childRows = 0
	}
	var children []arrow.ArrayData
	for _, child := range c.children {
		children = append(children, child.allNull(childRows, zeros))
	}
	return array.NewData(c.field.Type, rows, buffers, children, rows, 0)
}

// free gives up the buffers of an empty column.
func (c *column) free() {
	c.nulls, c.data, c.ends = nil, nil, nil
	for _, child := range c.children {
		child.free()
	}
}

func (c *column) validity() *memory.Buffer {
	if len(c.nulls) == 0 || c.layout == layoutNull {
		return nil
	}
	bits := make([]byte, bitutil.BytesForBits(int64(c.length)))
	bitutil.SetBitsTo(bits, 0, int64(c.length), true)
	for _, row := range c.nulls {
		bitutil.ClearBit(bits, int(row))
	}
	return memory.NewBufferBytes(bits)
}

func (c *column) offsets() *memory.Buffer {
	offsets := make([]int32, len(c.ends)+1)
	copy(offsets[1:], c.ends)
	return memory.NewBufferBytes(arrow.Int32Traits.CastToBytes(offsets))
}

func packBits(values []byte) *memory.Buffer {
	bits := make([]byte, bitutil.BytesForBits(int64(len(values))))
	for i, v := range values {
		bits[i/8] |= v << (i % 8)
	}
	return memory.NewBufferBytes(bits)
}
