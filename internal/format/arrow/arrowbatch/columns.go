package arrowbatch

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// position is an index into the nodes and the buffers of a message.
type position struct{ node, buffer int }

// bufferCount returns how many IPC buffers an array has, not counting its children's, or -1 for a type that a batch
// cannot hold.
func bufferCount(t arrow.DataType) int {
	switch t.ID() {
	case arrow.DICTIONARY, arrow.EXTENSION, arrow.RUN_END_ENCODED, arrow.STRING_VIEW, arrow.BINARY_VIEW, arrow.LIST_VIEW, arrow.LARGE_LIST_VIEW,
		arrow.DENSE_UNION:
		return -1
	case arrow.NULL:
		return 0
	case arrow.STRUCT, arrow.FIXED_SIZE_LIST, arrow.SPARSE_UNION:
		return 1
	case arrow.STRING, arrow.BINARY, arrow.LARGE_STRING, arrow.LARGE_BINARY:
		return 3
	}
	return 2
}

func children(t arrow.DataType) []arrow.Field {
	if nested, ok := t.(arrow.NestedType); ok {
		return nested.Fields()
	}
	return nil
}

func hasUnion(f arrow.Field) bool {
	return f.Type.ID() == arrow.SPARSE_UNION || slices.ContainsFunc(children(f.Type), hasUnion)
}

// copyUnions copies the columns that have unions, because arrow-go's IPC writer reads past the end of a sliced one.
func copyUnions(rows arrow.RecordBatch) arrow.RecordBatch {
	for i, column := range rows.Columns() {
		if hasUnion(rows.Schema().Field(i)) {
			columns := slices.Clone(rows.Columns())
			columns[i] = rowcodec.Concatenate(column)
			rows = array.NewRecordBatch(rows.Schema(), columns, rows.NumRows())
		}
	}
	return rows
}

// skip moves past an array and reports whether a batch can hold its type.
func (p *position) skip(t arrow.DataType) bool {
	n := bufferCount(t)
	p.node, p.buffer = p.node+1, p.buffer+n
	for _, child := range children(t) {
		if !p.skip(child.Type) {
			return false
		}
	}
	return n >= 0
}

// layout returns where each column starts, and where the last one ends.
func (m Message) layout(schema *arrow.Schema) ([]position, error) {
	starts := make([]position, schema.NumFields()+1)
	return starts, m.findColumns(schema, starts)
}

// findColumns fills starts, unless that is nil.
func (m Message) findColumns(schema *arrow.Schema, starts []position) error {
	var at position
	for i := range schema.NumFields() {
		if f := schema.Field(i); !at.skip(f.Type) {
			return corrupt("column %q has the unsupported type %s", f.Name, f.Type)
		}
		if starts != nil {
			starts[i+1] = at
		}
	}
	if at != (position{len(m.nodes), len(m.buffers)}) {
		return corrupt("%d arrays and %d buffers, the schema has %d and %d", len(m.nodes), len(m.buffers), at.node, at.buffer)
	}
	if m.Codec == Packed {
		return m.checkPackedLayout(schema)
	}
	return nil
}

// eachArray visits the arrays of a message that has those of a schema, nested ones too, with the index of their first buffer.
func (m Message) eachArray(schema *arrow.Schema, visit func(t arrow.DataType, n node, first int)) {
	var at position
	var walk func(arrow.DataType)
	walk = func(t arrow.DataType) {
		visit(t, m.nodes[at.node], at.buffer)
		at.node++
		at.buffer += bufferCount(t)
		for _, child := range children(t) {
			walk(child.Type)
		}
	}
	for i := range schema.NumFields() {
		walk(schema.Field(i).Type)
	}
}

// Check reports whether the message has the arrays and buffers that schema implies. It reads no values.
func (m Message) Check(schema *arrow.Schema) error { return m.findColumns(schema, nil) }

// Project returns a message that shares the buffers of the columns at the given positions, in that order.
func (m Message) Project(schema *arrow.Schema, columns []int) (Message, error) {
	starts, err := m.layout(schema)
	if err != nil {
		return Message{}, err
	}
	out := Message{Rows: m.Rows, Codec: m.Codec, version: m.version}
	for _, c := range columns {
		if c < 0 || c >= schema.NumFields() {
			return Message{}, fmt.Errorf("cannot project column %d of %d", c, schema.NumFields())
		}
		out.nodes = append(out.nodes, m.nodes[starts[c].node:starts[c+1].node]...)
		out.buffers = append(out.buffers, m.buffers[starts[c].buffer:starts[c+1].buffer]...)
	}
	return out, nil
}

// Decode returns the validated rows. They alias the buffers that are aligned and not compressed.
func (m Message) Decode(schema *arrow.Schema) (arrow.RecordBatch, error) {
	rows, err := m.DecodeTrusted(schema)
	if err != nil {
		return nil, err
	}
	return rows, validate(rows)
}

// DecodeTrusted is [Message.Decode] for rows that were validated before: it does not read their values.
func (m Message) DecodeTrusted(schema *arrow.Schema) (arrow.RecordBatch, error) {
	return m.decode(schema, false)
}

// View is [Message.DecodeTrusted] without copying buffers that are not aligned, on processors that can read those. The rows
// are for Go code of this program, and not for libraries that rely on Arrow's alignment.
func (m Message) View(schema *arrow.Schema) (arrow.RecordBatch, error) {
	return m.decode(schema, canReadUnaligned)
}

func (m Message) decode(schema *arrow.Schema, readsUnaligned bool) (rows arrow.RecordBatch, err error) {
	defer recoverCorrupt(&err)
	if err := m.Check(schema); err != nil {
		return nil, err
	}
	if m, err = m.Recompress(None); err != nil {
		return nil, err
	}
	from := newArrayMemory(m, readsUnaligned)
	columns := make([]arrow.Array, schema.NumFields())
	for i := range columns {
		columns[i] = array.MakeFromData(m.take(schema.Field(i).Type, &from))
	}
	return array.NewRecordBatch(schema, columns, m.Rows), nil
}

// take removes the first array from the message.
func (m *Message) take(t arrow.DataType, from *arrayMemory) arrow.ArrayData {
	n, count := m.nodes[0], bufferCount(t)
	buffers := from.bufferList()
	if t.ID() == arrow.NULL || arrow.IsUnion(t.ID()) {
		buffers = append(buffers, nil) // arrow-go has a slot for the validity bitmap that IPC leaves out
	}
	for _, b := range m.buffers[:count] {
		if len(buffers) == 0 && n.nulls == 0 {
			buffers = append(buffers, nil)
		} else {
			buffers = append(buffers, from.buffer(b))
		}
	}
	clearUnusedOffsets(t, int(n.length), buffers)
	if t.ID() == arrow.NULL {
		n.nulls = n.length
	}
	m.nodes, m.buffers = m.nodes[1:], m.buffers[count:]
	var nested []arrow.ArrayData
	for _, child := range children(t) {
		nested = append(nested, m.take(child.Type, from))
	}
	data := from.data()
	data.Reset(t, int(n.length), buffers, nested, int(n.nulls), 0)
	data.Retain() // as array.NewData does
	return data
}

// clearUnusedOffsets gives an empty array the single offset 0. Writers may leave any value there, or none.
func clearUnusedOffsets(t arrow.DataType, length int, buffers []*memory.Buffer) {
	if _, hasOffsets := t.(arrow.OffsetsDataType); hasOffsets && length == 0 {
		buffers[1] = memory.NewBufferBytes(make([]byte, 8))
	}
}

// Empty returns a record batch without rows.
func Empty(schema *arrow.Schema) arrow.RecordBatch {
	return array.NewRecordBuilder(memory.DefaultAllocator, schema).NewRecordBatch()
}
