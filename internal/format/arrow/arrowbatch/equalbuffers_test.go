package arrowbatch

import (
	"fmt"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"
)

// sparseRows has columns of numbers and of text in turn. Every tenth column has one value, at a row of its own.
func sparseRows(columns, rows int) arrow.RecordBatch {
	fields := make([]arrow.Field, columns)
	for i := range fields {
		fields[i] = arrow.Field{Name: fmt.Sprint("c", i), Type: arrow.PrimitiveTypes.Int64, Nullable: true}
		if i%2 == 1 {
			fields[i].Type = arrow.BinaryTypes.String
		}
	}
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(fields, nil))
	for i, column := range b.Fields() {
		if i%10 == 0 {
			column.AppendNulls(rows - 1 - i)
			column.(*array.Int64Builder).Append(int64(i))
		}
		column.AppendNulls(rows - column.Len())
	}
	return b.NewRecordBatch()
}

func TestColumnsWithoutValuesAreStoredOnce(t *testing.T) {
	rows := sparseRows(100, 500)
	for _, codec := range []Codec{LZ4, Zstd, Planes} {
		m, err := NewMessage(rows, codec)
		require.NoError(t, err)
		b, err := Assemble(Header{}, m, nil)
		require.NoError(t, err)
		require.NoError(t, b.Verify())
		require.Less(t, len(b)-len(m.Metadata()), m.Size()/4)

		read, err := b.Message()
		require.NoError(t, err)
		require.Equal(t, m.Metadata(), read.Metadata(), "readers are sent buffers that do not overlap")
		require.Equal(t, m.Body(), read.Body())
	}
}

func TestColumnsWithoutValuesAreDecompressedOnce(t *testing.T) {
	rows := sparseRows(100, 500)
	for _, codec := range []Codec{LZ4, Zstd} {
		m, err := NewMessage(rows, codec)
		require.NoError(t, err)
		size := m.Size()
		decoded, err := m.Decode(rows.Schema())
		require.NoError(t, err)
		require.True(t, array.RecordEqual(rows, decoded))
		require.Equal(t, size, m.Size(), "decoding leaves the message as it was")
		values := func(column int) *byte { return &decoded.Column(column).Data().Buffers()[1].Bytes()[0] }
		require.Same(t, values(2), values(4))

		plain, received, err := m.Decompress(make([]byte, m.DecompressSpace()))
		require.NoError(t, err)
		again, err := received.Compress(plain, rows.Schema(), codec)
		require.NoError(t, err)
		require.Equal(t, m.Body(), again.Body())
	}
}
