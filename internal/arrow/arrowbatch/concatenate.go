package arrowbatch

import (
	"bytes"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/arrow/rowcodec"
)

// Concatenate returns the rows of batches that have the plain types of a schema. A single batch is not copied.
func Concatenate(schema *arrow.Schema, parts []arrow.RecordBatch) arrow.RecordBatch {
	switch len(parts) {
	case 0:
		return Empty(schema)
	case 1:
		return parts[0]
	}
	rows := int64(0)
	for _, part := range parts {
		rows += part.NumRows()
	}
	columns, pieces := make([]arrow.Array, schema.NumFields()), make([]arrow.Array, len(parts))
	for c := range columns {
		for i, part := range parts {
			pieces[i] = part.Column(c)
		}
		columns[c] = rowcodec.Concatenate(pieces...)
	}
	return array.NewRecordBatch(schema, columns, rows)
}

// DecodeAll is [Message.DecodeTrusted] and [Concatenate] for one or more messages. It copies the usual columns straight
// from the buffers, because making an array of each costs more than the values of a small message.
func DecodeAll(schema *arrow.Schema, messages []Message) (_ arrow.RecordBatch, err error) {
	defer recoverCorrupt(&err)
	starts, err := messages[0].layout(schema)
	if err != nil {
		return nil, err
	}
	plain, rows := make([]Message, len(messages)), int64(0)
	for i, m := range messages {
		if (position{len(m.nodes), len(m.buffers)}) != starts[len(starts)-1] {
			return nil, m.Check(schema)
		}
		if plain[i], err = m.Recompress(None); err != nil {
			return nil, err
		}
		rows += m.Rows
	}
	columns := make([]arrow.Array, schema.NumFields())
	for c := range columns {
		columns[c] = joinColumn(schema.Field(c).Type, starts[c], plain, int(rows))
	}
	return array.NewRecordBatch(schema, columns, rows), nil
}

func joinColumn(t arrow.DataType, at position, messages []Message, rows int) arrow.Array {
	hasNulls := slices.ContainsFunc(messages, func(m Message) bool { return m.nodes[at.node].nulls > 0 })
	var buffers []*memory.Buffer
	switch fixed, isFixed := t.(arrow.FixedWidthDataType); {
	case !hasNulls && isFixed && t.ID() != arrow.BOOL:
		values := make([]byte, 0, rows*fixed.Bytes())
		for _, m := range messages {
			values = append(values, m.buffers[at.buffer+1][:int(m.Rows)*fixed.Bytes()]...)
		}
		buffers = []*memory.Buffer{nil, memory.NewBufferBytes(aligned(values))}
	case !hasNulls && (t.ID() == arrow.STRING || t.ID() == arrow.BINARY):
		buffers = joinBinary(at, messages, rows)
	default:
		parts := make([]arrow.Array, len(messages))
		for i, m := range messages {
			m.nodes, m.buffers = m.nodes[at.node:], m.buffers[at.buffer:]
			parts[i] = array.MakeFromData(m.take(t))
		}
		return rowcodec.Concatenate(parts...)
	}
	return array.MakeFromData(array.NewData(t, rows, buffers, nil, 0, 0))
}

func joinBinary(at position, messages []Message, rows int) []*memory.Buffer {
	offsets, values := make([]byte, 4, 4*(rows+1)), []byte{}
	for _, m := range messages {
		own := m.buffers[at.buffer+1]
		for row := range m.Rows {
			values = append(values, m.buffers[at.buffer+2][le.Uint32(own[4*row:]):le.Uint32(own[4*row+4:])]...)
			offsets = le.AppendUint32(offsets, uint32(len(values)))
		}
	}
	return []*memory.Buffer{nil, memory.NewBufferBytes(aligned(offsets)), memory.NewBufferBytes(values)}
}

// Clone returns a copy of rows of plain types that shares no memory with them, and its size in bytes.
func Clone(rows arrow.RecordBatch) (arrow.RecordBatch, int64, error) {
	m, err := NewMessage(rows, None)
	if err != nil {
		return nil, 0, err
	}
	for i, buffer := range m.buffers {
		m.buffers[i] = bytes.Clone(buffer)
	}
	rows, err = m.DecodeTrusted(rows.Schema())
	return rows, int64(m.Size()), err
}
