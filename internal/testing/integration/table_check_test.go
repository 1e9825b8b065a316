package integration

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestTable_ARefusedFirstBatchLeavesNoTable(t *testing.T) {
	f := startTables(t)
	required := arrow.NewSchema([]arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64}}, nil)
	null := array.NewRecordBatch(required, f.rows("n int64", "[null]").Columns(), 1)
	requireStatus(t, putBatches(f.ctx, f.plain, pathDescriptor("t"), "", null), codes.InvalidArgument, "null")

	schema := arrowtest.Schema("k int64, v int64")
	versioned := protocol.Options{PrimaryKey: []string{"k"}, VersionColumn: "v"}
	requireStatus(t, f.CheckRows(f.ctx, "t", schema, versioned, f.rows("k int64", "[1]")), codes.InvalidArgument, `needs column "v"`)
	require.NoError(t, f.CheckRows(f.ctx, "t", schema, versioned, f.rows("k int64, _change string", `[1,"-D"]`)))
	_, err := f.DescribeTable(f.ctx, "t")
	requireStatus(t, err, codes.NotFound, "does not exist")

	require.NoError(t, putBatches(f.ctx, f.plain, pathDescriptor("t"), "", f.rows("n int64", "[1]")))
	require.Equal(t, "[1]", f.all())
}
