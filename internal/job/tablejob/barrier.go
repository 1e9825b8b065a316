package tablejob

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// Barrier returns a write to a primary-key table that changes nothing. The caller sets its source. A job sends it before it reads
// a bucket, so that the read sees the batches that were under way.
func Barrier(schema *arrow.Schema) tableservice.SourcedBatch {
	noColumns := array.NewRecordBatch(arrow.NewSchema(nil, nil), nil, 1)
	return tableservice.SourcedBatch{Rows: arrowcast.Pad(noColumns, schema), Changes: []byte{arrowbatch.UpdateBefore}}
}
