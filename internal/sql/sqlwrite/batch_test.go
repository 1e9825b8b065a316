package sqlwrite

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
)

func TestABatchThatIsRefusedAtALaterExecutionLeavesNoLoad(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		request := Request{Command: Insert, Table: "t", TableID: uint64(r.create(partitioned).ID)}
		rows := arrowtest.Rows(t, arrowtest.Schema(loadedColumns), "[1,1]")
		err := r.service.Together(r.ctx, func(ctx context.Context) error {
			first, err := r.service.Open(ctx, request, rows.Schema())
			require.NoError(t, err)
			_, err = first.Finish(first.Add(rows))
			require.NoError(t, err)
			require.NoError(t, batchOf(ctx).write.flush(), "as if the rows were many")
			require.Len(t, tablecatalog.Loads(r.node.Meta.View()), 1)

			request.ReadsTable = true // as after the replacement of a view
			_, err = r.service.Open(ctx, request, rows.Schema())
			return err
		})
		require.ErrorContains(t, err, "reads its own table")
		r.requireNoLoad()
		require.Empty(t, r.rows("t"))
	})
}

func TestBatchesAreJoinedOnlyOnceEveryWorkerKnowsThem(t *testing.T) {
	for level, want := range map[meta.Level]bool{meta.LevelRelease0110 - 1: false, meta.LevelRelease0110: true} {
		synctest.Test(t, func(t *testing.T) {
			n := hosttest.Start(t, level)
			require.Equal(t, want, newRig(t, n, n.Meta, n.Catalog).service.JoinsBatches())
		})
	}
}
