package lakefile_test

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
)

func TestArrowGoStillReportsAMaximumThatItLeftOut(t *testing.T) {
	rows := arrowtest.Rows(t, arrowtest.Schema("s string"), `["a"] ["`+strings.Repeat("z", 5000)+`"]`)
	w, err := pqarrow.NewFileWriter(rows.Schema(), io.Discard, nil, pqarrow.DefaultWriterProps())
	require.NoError(t, err)
	require.NoError(t, w.Write(rows))
	require.NoError(t, w.Close())
	footer, err := w.FileMetadata()
	require.NoError(t, err)
	chunk, err := footer.RowGroup(0).ColumnChunk(0)
	require.NoError(t, err)
	stats, err := chunk.Statistics()
	require.NoError(t, err)
	require.True(t, stats.HasMinMax() && len(stats.EncodeMax()) == 0, "remove isCutOff")
}

func TestArrowGoStillWritesTheDecimalsBelowNullStructs(t *testing.T) {
	decimals := arrowtest.Rows(t, arrowtest.Schema("d decimal(20, 0)"), `["1"] ["2"]`).Column(0)
	schema := arrowtest.Schema("s struct<d decimal(20, 0)>")
	secondIsValid := []*memory.Buffer{memory.NewBufferBytes([]byte{2})}
	column := array.MakeFromData(array.NewData(schema.Field(0).Type, 2, secondIsValid, []arrow.ArrayData{decimals.Data()}, 1, 0))
	var file bytes.Buffer
	w, err := pqarrow.NewFileWriter(schema, &file, nil, pqarrow.DefaultWriterProps())
	require.NoError(t, err)
	require.NoError(t, w.Write(array.NewRecordBatch(schema, []arrow.Array{column}, 2)))
	require.NoError(t, w.Close())
	read, err := pqarrow.ReadTable(t.Context(), bytes.NewReader(file.Bytes()), nil, pqarrow.ArrowReadProperties{}, memory.DefaultAllocator)
	require.NoError(t, err)
	require.Equal(t, "1", read.Column(0).Data().Chunk(0).(*array.Struct).Field(0).ValueStr(1), "remove laketypes.spreadNulls")
}
