package arrowbatch

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// Joiner joins columns of small batches whose rows were validated before. It copies flat columns straight from the stored
// buffers, because making an array of each costs more than the values of a small batch.
type Joiner struct {
	stored    *arrow.Schema
	positions []int
	parser    repeatParser

	columns     []joinedColumn
	end         position // of the last stored column; zero before the first batch
	rows, bytes int64
}

// NewJoiner returns a joiner of the columns at valid positions of the schema that the batches have.
func NewJoiner(stored *arrow.Schema, positions []int) *Joiner {
	return &Joiner{stored: stored, positions: positions}
}

// Size returns the number of rows added, and the bytes of their buffers after decompression.
func (j *Joiner) Size() (rows, bytes int64) { return j.rows, j.bytes }

// Add appends the rows of a verified batch, unless their columns take more than maxBytes after decompression. After an
// error nothing more may be added, and [Joiner.Rows] returns the rows before it.
func (j *Joiner) Add(b Batch, maxBytes int64) (added bool, err error) {
	defer recoverCorrupt(&err)
	m := &j.parser.message
	if err := j.parser.parse(b); err != nil {
		return false, err
	}
	if err := j.checkLayout(); err != nil {
		return false, err
	}
	size := int64(0)
	for i := range j.columns {
		c := &j.columns[i]
		for _, buffer := range m.buffers[c.start.buffer:c.end.buffer] {
			size += m.Codec.decodedSize(buffer)
		}
	}
	if size > maxBytes {
		return false, nil
	}
	for i := range j.columns {
		if err := j.columns[i].add(m, int(j.rows)); err != nil {
			return false, err
		}
	}
	j.rows, j.bytes = j.rows+m.Rows, j.bytes+size
	return true, nil
}

// checkLayout checks that the message fits the schema. The first one sets up the columns.
func (j *Joiner) checkLayout() error {
	m := &j.parser.message
	if j.columns != nil && j.end == (position{len(m.nodes), len(m.buffers)}) {
		return nil
	}
	starts, err := m.layout(j.stored)
	if err != nil {
		return err
	}
	j.columns, j.end = make([]joinedColumn, len(j.positions)), starts[len(starts)-1]
	for i, at := range j.positions {
		j.columns[i] = newJoinedColumn(j.stored.Field(at).Type, starts[at], starts[at+1])
	}
	return nil
}

// Rows returns the added rows, of which there must be some. schema has the joined columns.
func (j *Joiner) Rows(schema *arrow.Schema) (_ arrow.RecordBatch, err error) {
	defer recoverCorrupt(&err)
	columns := make([]arrow.Array, len(j.columns))
	for i := range columns {
		columns[i] = j.columns[i].array(int(j.rows))
	}
	return array.NewRecordBatch(schema, columns, j.rows), nil
}

// columnKind says how the values of a column are joined.
type columnKind uint8

const (
	otherColumn columnKind = iota // decoded batch by batch
	fixedColumn
	booleanColumn
	binaryColumn
)

type joinedColumn struct {
	dataType   arrow.DataType
	kind       columnKind
	width      int // of a fixedColumn, in bytes
	start, end position

	validity        []byte // ends with the last batch that has nulls
	validityRows    int
	offsets, values []byte
	parts           []arrow.Array // of an otherColumn
}

func newJoinedColumn(t arrow.DataType, start, end position) joinedColumn {
	c := joinedColumn{dataType: t, start: start, end: end}
	switch fixed, isFixed := t.(arrow.FixedWidthDataType); {
	case t.ID() == arrow.BOOL:
		c.kind = booleanColumn
	case isFixed:
		c.kind, c.width = fixedColumn, fixed.Bytes()
	case t.ID() == arrow.STRING || t.ID() == arrow.BINARY:
		c.kind, c.offsets = binaryColumn, make([]byte, 4)
	}
	return c
}

// add appends the column's values in a message to the rows that it has.
func (c *joinedColumn) add(m *Message, have int) error {
	nodes, buffers, rows := m.nodes[c.start.node:c.end.node], m.buffers[c.start.buffer:c.end.buffer], int(m.Rows)
	if nodes[0].length != m.Rows {
		return corrupt("a column has %d values in %d rows", nodes[0].length, m.Rows)
	}
	if m.Codec != None {
		plain, err := Message{Codec: m.Codec, buffers: buffers}.Recompress(None)
		if err != nil {
			return err
		}
		buffers = plain.buffers
	}
	switch c.kind {
	case otherColumn:
		part := Message{nodes: nodes, buffers: buffers}
		c.parts = append(c.parts, array.MakeFromData(part.take(c.dataType, &arrayMemory{})))
		return nil
	case fixedColumn:
		c.values = append(c.values, buffers[1][:rows*c.width]...)
	case booleanColumn:
		c.values = appendBits(c.values, have, buffers[1], rows)
	case binaryColumn:
		first := le.Uint32(buffers[1])
		shift := uint32(len(c.values)) - first
		c.values = append(c.values, buffers[2][first:le.Uint32(buffers[1][4*rows:])]...)
		for row := range rows {
			c.offsets = le.AppendUint32(c.offsets, le.Uint32(buffers[1][4*row+4:])+shift)
		}
	}
	if nodes[0].nulls > 0 {
		c.markValidUpTo(have)
		c.validity = appendBits(c.validity, have, buffers[0], rows)
		c.validityRows = have + rows
	}
	return nil
}

func (c *joinedColumn) markValidUpTo(rows int) {
	c.validity = growBits(c.validity, rows)
	for ; c.validityRows < rows; c.validityRows++ {
		bitutil.SetBit(c.validity, c.validityRows)
	}
}

// array returns the first rows. A failed add may have left more.
func (c *joinedColumn) array(rows int) arrow.Array {
	if c.kind == otherColumn {
		return array.NewSlice(rowcodec.Concatenate(c.parts...), 0, int64(rows))
	}
	buffers, nulls := []*memory.Buffer{nil}, 0
	if c.validityRows > 0 {
		c.markValidUpTo(rows)
		buffers[0] = memory.NewBufferBytes(aligned(c.validity))
		nulls = rows - bitutil.CountSetBits(c.validity, 0, rows)
	}
	if c.kind == binaryColumn {
		buffers = append(buffers, memory.NewBufferBytes(aligned(c.offsets)))
	}
	buffers = append(buffers, memory.NewBufferBytes(aligned(c.values)))
	return array.MakeFromData(array.NewData(c.dataType, rows, buffers, nil, nulls, 0))
}

// growBits extends a bitmap with zeros until it holds a number of bits.
func growBits(bitmap []byte, bits int) []byte {
	return append(bitmap, make([]byte, max((bits+7)/8-len(bitmap), 0))...)
}

// appendBits appends the first count bits of source to a bitmap that has a number of bits.
func appendBits(bitmap []byte, have int, source []byte, count int) []byte {
	bitmap = growBits(bitmap, have+count)
	for i := range count {
		bitutil.SetBitTo(bitmap, have+i, bitutil.BitIsSet(source, i))
	}
	return bitmap
}
