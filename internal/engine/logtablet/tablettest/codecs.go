package tablettest

import (
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
)

// The shared zstd encoders and decoder make channels at their first use. Made in a synctest bubble, those would crash the next test.
func init() {
	rows := array.NewRecordBuilder(memory.DefaultAllocator, arrowtest.Schema("n int64"))
	rows.Field(0).(*array.Int64Builder).AppendValues(append(make([]int64, 100), 1), nil)
	batch := rows.NewRecordBatch()
	m, err := arrowbatch.NewMessage(batch, arrowbatch.Zstd)
	if err == nil {
		_, err = m.Compress(batch.Schema(), arrowbatch.Planes)
	}
	if err != nil {
		panic(err)
	}
}
