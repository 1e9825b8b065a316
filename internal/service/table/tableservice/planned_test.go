package tableservice

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestAChangeThatWasPlannedBeforeADropDoesNotUndoIt(t *testing.T) {
	run(t, protocol.Options{AddColumns: true}, func(t *testing.T, r *rig) {
		first := r.lookUp("t")
		require.NoError(t, r.DDL.AddColumnsAsPlanned(r.ctx, first, arrowtest.Schema("password int64")))
		require.NoError(t, r.DDL.AddColumnsAsPlanned(r.ctx, first, arrowtest.Schema("other int64")), "an addition is no conflict")
		planned := r.lookUp("t")
		require.NoError(t, r.DDL.AlterAsPlanned(r.ctx, planned, protocol.Alteration{Drop: []string{"password"}}))
		want := arrowcast.Names(r.lookUp("t").Newest().Schema)

		input := arrowtest.Schema("password int64, extra int64")
		_, err := r.node.Catalog.Extend(r.ctx, planned, input) // as on a node that has not seen the drop yet
		require.Equal(t, Aborted, KindOf(err))
		require.Equal(t, Aborted, KindOf(r.DDL.AddColumnsAsPlanned(r.ctx, planned, input)))
		require.Equal(t, Aborted, KindOf(r.DDL.AlterAsPlanned(r.ctx, planned, protocol.Alteration{Add: protocol.Schema{Schema: input}})))
		require.Equal(t, want, arrowcast.Names(r.lookUp("t").Newest().Schema))
	})
}
