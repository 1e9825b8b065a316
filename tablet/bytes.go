package tablet

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

// BytesSchema returns the [Config.Schema] of a tablet for plain bytes. It has one binary column, "value".
func BytesSchema() *arrow.Schema {
	return arrow.NewSchema([]arrow.Field{{Name: "value", Type: arrow.BinaryTypes.Binary}}, nil)
}

// AppendBytes is [Tablet.Append] with a row for each value. The tablet's first column must be binary, as in [BytesSchema], and gets the
// values. A nil value is stored as an empty one. The values are copied.
func (t *Tablet) AppendBytes(ctx context.Context, o AppendOptions, values ...[]byte) (Appended, error) {
	pending, err := t.SubmitBytes(ctx, o, values...)
	if err != nil {
		return Appended{}, err
	}
	return pending.Wait(ctx)
}

// SubmitBytes is [Tablet.Submit] for the arguments of [Tablet.AppendBytes].
func (t *Tablet) SubmitBytes(ctx context.Context, o AppendOptions, values ...[]byte) (*Pending, error) {
	column := t.Schema().Field(0)
	if column.Type.ID() != arrow.BINARY {
		return nil, notBinaryError(column)
	}
	valueBytes := int64(0)
	for _, value := range values {
		valueBytes += int64(len(value))
	}
	size := valueBytes + int64(len(values))*int64(arrow.Int32SizeBytes)
	if size > arrowbatch.MaxBytes {
		return nil, invalid("%d values take %d bytes, and the limit of an append is %d", len(values), size, arrowbatch.MaxBytes)
	}
	return t.submitRows(ctx, int64(len(values)), size, o, func(header arrowbatch.Header, changes []byte) (arrowbatch.Batch, error) {
		if t.table.Newest().Schema.NumFields() == 1 {
			batch, err := asInvalid(arrowbatch.EncodeBinary(header, values, changes))
			return t.log.CompressLargeBatch(batch), err
		}
		builder := array.NewBinaryBuilder(memory.NewGoAllocator(), arrow.BinaryTypes.Binary)
		builder.ReserveData(int(valueBytes))
		builder.AppendValues(values, nil)
		rows := array.NewRecordBatch(arrow.NewSchema([]arrow.Field{t.Schema().Field(0)}, nil), []arrow.Array{builder.NewArray()}, int64(len(values)))
		return t.encode(header, rows, changes)
	})
}

// Bytes returns the values of the first column of Rows, which must be binary. The value at the index i has the offset Offset+i. Only a
// null is nil. The values share their memory with Rows, so they must not be changed. The error is an [ErrInvalid].
func (b Batch) Bytes() ([][]byte, error) {
	if b.Rows == nil {
		return nil, invalid("the batch has no decoded rows")
	}
	column, isBinary := b.Rows.Column(0).(*array.Binary)
	if !isBinary {
		return nil, notBinaryError(b.Rows.Schema().Field(0))
	}
	values := make([][]byte, column.Len())
	for i := range values {
		value := column.Value(i)
		switch {
		case column.IsNull(i):
		case len(value) == 0:
			values[i] = []byte{}
		default:
			values[i] = value[:len(value):len(value)] // so that an append to it does not overwrite the next
		}
	}
	return values, nil
}

func notBinaryError(column arrow.Field) error {
	return invalid("plain bytes need a binary column, and the first column %q is of type %s", column.Name, column.Type)
}
