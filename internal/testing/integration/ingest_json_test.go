package integration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// jsonRows returns the rows of the table "rows" with every digit.
func (r *ingestRig) jsonRows() (lines []string) {
	reader, err := r.tables.Read(r.ctx, "rows", tableclient.ReadOptions{})
	require.NoError(r.t, err)
	defer func() { _ = reader.Close() }()
	for reader.Next() {
		for row := range int(reader.RecordBatch().NumRows()) {
			lines = append(lines, string(arrowtext.AppendJSONRow(nil, reader.RecordBatch(), row)))
		}
	}
	require.NoError(r.t, reader.Err())
	return lines
}

func TestIngest_ColumnsWidenToTypesThatHoldTheStoredValuesAndTheRestIsCounted(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"id":1,"price":10,"big":9007199254740993}`)
		r.create(protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"id"}}})
		r.caughtUp()
		r.produce(0, `{"id":2,"price":9.5,"big":0.5}`, `{"id":3,"price":{"net":1},"tags":[]}`, `{"id":4,"price":[]}`)
		i := r.caughtUp()
		require.Equal(t, []string{
			`{"id":1,"price":10.0,"big":9007199254740993.0,"_rest":null}`, `{"id":2,"price":9.5,"big":0.5,"_rest":null}`,
			`{"id":3,"price":null,"big":null,"_rest":"{\"price\":{\"net\":1},\"tags\":[]}"}`, `{"id":4,"price":null,"big":null,"_rest":"{\"price\":[]}"}`,
		}, r.jsonRows())
		require.Equal(t, protocol.IngestionCounts{Records: 4, Rest: 2}, i.IngestionCounts)
		require.Equal(t, []protocol.RestPath{{Path: "price", Values: 2}, {Path: "tags", Values: 1}}, i.RestPaths)
	})
}

func TestIngest_InferredColumnsWidenWithoutTheRightToAlter(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1, enforceACLs)
		r.produce(0, `{"n":10}`)
		r.create(protocol.IngestionSpec{})
		r.caughtUp()
		r.deny("default.rows", kadm.OpAlter)
		_, err := r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Widen: columns(t, "n float64")})
		require.Equal(t, codes.PermissionDenied, status.Code(err))
		r.produce(0, `{"n":9.5}`)
		r.caughtUp()
		require.Equal(t, []string{`{"n":10.0}`, `{"n":9.5}`}, r.jsonRows())
	})
}

func TestIngest_RecordsWithMoreRowsThanABatchAreStoredOnce(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const rowsPerRecord = 9000 // a primary-key table's batch has fewer
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"k"}, Aggregates: map[string]string{"n": "sum"}}})
		record := "[" + strings.Repeat(`{"k":0,"n":1},`, rowsPerRecord-1) + `{"k":0,"n":1}]`
		overflows := `[{"k":0,"n":1},{"k":0,"n":9223372036854775807},{"k":0,"n":1}]`
		r.produce(0, record, overflows, record, "{\"k\":0,\"n\":1}\n{\"k\":0,\"n\":1}")
		require.EqualValues(t, 1, r.caughtUp().Errors)
		r.CutPower(nodetest.Cut{})
		r.start()
		r.caughtUp()
		require.Equal(t, []string{fmt.Sprintf(`{"k":0,"n":%d}`, 2*rowsPerRecord+2)}, r.jsonRows())
	})
}

func TestIngest_AnEpochUnitThatNoColumnWouldUseIsRefused(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		spec := protocol.IngestionSpec{Name: "i", Topic: "t", Table: "rows", Epoch: "ms"}
		_, err := r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{IngestionSpec: spec})
		require.ErrorContains(t, err, "needs a declared timestamp")
		spec.Schema = columns(t, "ts timestamp(ms, UTC)")
		r.create(spec)
		r.produce(0, `{"ts":1769846400000}`)
		r.caughtUp()
		require.Equal(t, []string{`{"ts":"2026-01-31T08:00:00Z"}`}, r.jsonRows())
	})
}
