package sqlwrite

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

func TestABatchThatIsRefusedAtALaterExecutionLeavesNoLoad(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		request := Request{Command: Insert, Table: "t", TableID: uint64(r.create(partitioned).ID)}
		rows := arrowtest.Rows(t, arrowtest.Schema(loadedColumns), "[1,1]")
		err := r.service.Together(r.ctx, noWorker{}, func(ctx context.Context, a *Attempt) error {
			first, err := a.Open(ctx, request, rows.Schema())
			require.NoError(t, err)
			_, err = first.Finish(first.Add(rows))
			require.NoError(t, err)
			require.NoError(t, a.batch.write.flush(), "as if the rows were many")
			require.Len(t, tablecatalog.Loads(r.node.Meta.View()), 1)

			request.ReadsTable = true // as after the replacement of a view
			_, err = a.Open(ctx, request, rows.Schema())
			return err
		})
		require.ErrorContains(t, err, "reads its own table")
		r.requireNoLoad()
		require.Empty(t, r.rows("t"))
	})
}
