package arrowbatch

import (
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// EncodeBinary is [Encode] without compression for one binary column without nulls. The values take at most [MaxBytes].
func EncodeBinary(h Header, values [][]byte, changes []byte) (Batch, error) {
	w := newWorkspace()
	defer w.release()
	size := 0
	w.values = le.AppendUint32(slices.Grow(w.values, 4*(len(values)+1)), 0)
	for _, value := range values {
		size += len(value)
		w.values = le.AppendUint32(w.values, uint32(size))
	}
	offsets := w.values
	var data []byte
	if len(values) == 1 {
		data = values[0]
	} else {
		w.values = slices.Grow(w.values, size)
		for _, value := range values {
			w.values = append(w.values, value...)
		}
		data = w.values[len(offsets):]
	}
	m := &w.message
	m.Rows, m.version = int64(len(values)), metadataV5
	m.nodes = append(m.nodes, node{length: m.Rows})
	m.buffers = append(m.buffers, nil, offsets, data)
	return w.assemble(h, *m, changes)
}

// IsFlat reports whether [EncodeFlat] takes some rows for a schema. They must have its names and types, none of which is nested, and no
// null where it allows none. They must not be empty, or a slice that begins after the first row.
func IsFlat(rows arrow.RecordBatch, schema *arrow.Schema) bool {
	if rows.NumRows() == 0 || int(rows.NumCols()) != schema.NumFields() {
		return false
	}
	for i, column := range rows.Columns() {
		f, t := schema.Field(i), column.DataType()
		if !isFlatColumn(column, rows.NumRows()) || rows.ColumnName(i) != f.Name {
			return false
		}
		if (t != f.Type && !arrow.TypeEqual(t, f.Type)) || (!f.Nullable && column.NullN() > 0) {
			return false
		}
	}
	return true
}

func isFlatColumn(column arrow.Array, rows int64) bool {
	t := column.DataType()
	_, isFixed := t.(arrow.FixedWidthDataType)
	isPlain := (isFixed && bufferCount(t) == 2) || t.ID() == arrow.STRING || t.ID() == arrow.BINARY
	return isPlain && column.Data().Offset() == 0 && int64(column.Len()) == rows
}

// maxShortRows bounds the rows for which arrow-go's encoder is a large part of the time of a write.
const maxShortRows = 16

// shortMessage is [NewMessage] without compression and without that encoder, for a few rows of flat columns.
func shortMessage(rows arrow.RecordBatch) (_ Message, isShort bool) {
	count, columns := rows.NumRows(), rows.Columns()
	if count == 0 || count > maxShortRows {
		return Message{}, false
	}
	for _, column := range columns {
		if !isFlatColumn(column, count) {
			return Message{}, false
		}
		if texts, hasOffsets := column.(array.BinaryLike); hasOffsets && texts.ValueOffset64(0) != 0 { // the message would have other texts too
			return Message{}, false
		}
	}
	m := Message{Rows: count, version: metadataV5, nodes: make([]node, 0, len(columns)), buffers: make([][]byte, 0, maxArrayBuffers*len(columns))}
	for _, column := range columns {
		m.addFlat(column)
	}
	return m, true
}

// EncodeFlat is [Encode] without compression, for rows that pass [IsFlat]. It refuses what [Batch.Decode] would.
func EncodeFlat(h Header, rows arrow.RecordBatch, changes []byte) (_ Batch, err error) {
	defer recoverCorrupt(&err) // a buffer may be too short
	w := newWorkspace()
	defer w.release()
	m := &w.message
	m.Rows, m.version = rows.NumRows(), metadataV5
	for i, column := range rows.Columns() {
		if err := checkFlat(column, m.addFlat(column)); err != nil {
			return nil, corrupt("column %q: %.200q", rows.ColumnName(i), err)
		}
	}
	if err := m.checkLimits(); err != nil {
		return nil, err
	}
	return w.assemble(h, *m, changes)
}

// addFlat adds a column, and returns its buffers.
func (m *Message) addFlat(column arrow.Array) [][]byte {
	n, nulls, buffers, first := column.Len(), column.NullN(), column.Data().Buffers(), len(m.buffers)
	m.nodes = append(m.nodes, node{length: int64(n), nulls: int64(nulls)})
	var validity []byte
	if nulls > 0 {
		validity = prefix(buffers[0], (n+7)/8)
	}
	if t, isFixed := column.DataType().(arrow.FixedWidthDataType); isFixed {
		m.buffers = append(m.buffers, validity, prefix(buffers[1], (n*t.BitWidth()+7)/8))
	} else {
		offsets := prefix(buffers[1], 4*(n+1))
		m.buffers = append(m.buffers, validity, offsets, prefix(buffers[2], int(le.Uint32(offsets[4*n:]))))
	}
	return m.buffers[first:]
}

// checkFlat checks a column and its buffers as [array.ValidateFull] does, which would allocate.
func checkFlat(column arrow.Array, buffers [][]byte) error {
	if n, nulls := column.Len(), column.NullN(); nulls > 0 && nulls != n-bitutil.CountSetBits(buffers[0], 0, n) {
		return errors.New("its null count is wrong")
	}
	if column.DataType().ID() == arrow.STRING && splitsText(arrow.GetData[int32](buffers[1]), buffers[2]) {
		return nil
	}
	if values, hasRules := column.(array.Validator); hasRules {
		return values.ValidateFull()
	}
	return nil
}

// prefix panics unless a buffer has n bytes.
func prefix(b *memory.Buffer, n int) []byte {
	if n == 0 {
		return nil
	}
	return slices.Clip(b.Bytes())[:n]
}
