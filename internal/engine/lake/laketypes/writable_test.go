package laketypes_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
)

// throughParquet returns a column after arrow-go has written and read it, or how that failed.
func throughParquet(column arrow.Array) (text string) {
	defer func() {
		if cause := recover(); cause != nil {
			text = fmt.Sprint(cause)
		}
	}()
	rows := array.NewRecordBatch(oneColumn(column.DataType()), []arrow.Array{column}, int64(column.Len()))
	var file bytes.Buffer
	properties := parquet.NewWriterProperties(parquet.WithStoreDecimalAsInteger(true))
	err := pqarrow.WriteTable(array.NewTableFromRecords(rows.Schema(), []arrow.RecordBatch{rows}), &file, 100, properties, pqarrow.DefaultWriterProps())
	if err != nil {
		return err.Error()
	}
	read, err := pqarrow.ReadTable(context.Background(), bytes.NewReader(file.Bytes()), nil, pqarrow.ArrowReadProperties{}, memory.DefaultAllocator)
	if err != nil {
		return err.Error()
	}
	return arrowtest.Text(array.NewRecordBatch(read.Schema(), read.Column(0).Data().Chunks(), read.NumRows()))
}

// Each case makes the middle of three rows null and leaves its values below it, as Arrow allows.
func TestValuesBelowANullAreStillMiswrittenByArrowGoAndNotAfterEncode(t *testing.T) {
	for _, c := range []struct{ workaround, column, rows string }{
		{"spreadNulls", "struct<d decimal(20, 0)>", `[{"d":"1"}] [{"d":"2"}] [{"d":"3"}]`},
	} {
		schema := oneColumn(typeOf(c.column))
		data := arrowtest.Rows(t, schema, c.rows).Column(0).Data()
		buffers := append([]*memory.Buffer{memory.NewBufferBytes([]byte{0b101})}, data.Buffers()[1:]...)
		column := array.MakeFromData(array.NewData(data.DataType(), 3, buffers, data.Children(), 1, 0))
		rows := array.NewRecordBatch(schema, []arrow.Array{column}, 3)
		require.NotEqual(t, arrowtest.Text(rows), throughParquet(column), "arrow-go is fixed: remove %s", c.workaround)

		encoded, err := mappingOf(t, versionOf(schema)).Encode(rows)
		require.NoError(t, err)
		require.Equal(t, arrowtest.Text(rows), throughParquet(encoded[0]), c.workaround)
	}
}
