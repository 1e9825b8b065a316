package arrowbatch

import (
	"bytes"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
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
