package rebuild

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestATableThatAnEarlierCaptureSetAsideBelongsToItsSuccessorAndIsKept(t *testing.T) {
	run(t, "k int64, v string", keyedBy("k"), func(t *testing.T, r *rig) {
		r.write("k int64, v string", `[1,"a"]`)
		aside := fmt.Sprint("t__old_", r.table().ID)
		_, err := r.tables.DDL.RenameTable(r.ctx, flightrpc.RenameTable{Named: tableT, To: aside})
		require.NoError(t, err)
		for _, name := range []string{"t", "t__old_99"} {
			_, err = r.node.Catalog.Create(r.ctx, name, arrowtest.Schema("k int64, v string"), keyedBy("v"))
			require.NoError(t, err)
		}
		r.pass(time.Second)
		owned := r.node.Catalog.Owned(r.table()) // which a purge drops
		require.Len(t, owned, 1)
		require.Equal(t, protocol.FullName(aside), owned[0].Name)
		require.Len(t, r.lines(aside), 1)

		const week = 7 * 24 * time.Hour
		stored, err := loadRecord(r.node.Meta.View(), owned[0].ID)
		require.NoError(t, err)
		require.NoError(t, r.node.Catalog.Commit(r.ctx, stored.edited(func(r *record) { // as release 0.6.0 stored it
			r.KeepOldMs = week.Milliseconds()
			r.ExpiresMs = r.StartedMs + r.KeepOldMs
			r.Notes = nil
		})))
		r.node.Jump(2 * week)
		r.pass(2 * time.Minute)
		require.Len(t, r.lines(aside), 1)
		stored, err = loadRecord(r.node.Meta.View(), owned[0].ID)
		require.NoError(t, err)
		require.Greater(t, stored.ExpiresMs-stored.StartedMs, 1000*week.Milliseconds(), "a node of release 0.6.0 goes by this")
		job, err := r.service.describeJob(r.ctx, r.node.Meta.View(), owned[0].ID)
		require.NoError(t, err)
		require.False(t, job.Unlisted)
		require.Contains(t, job.Status.Reason, "set this table aside")

		require.NoError(t, r.tables.DDL.DropTable(r.ctx, protocol.Named{Name: aside}))
		r.pass(time.Second)
		_, err = r.node.Catalog.Table(aside)
		require.ErrorIs(t, err, tablecatalog.ErrNotFound)
		_, err = r.node.Catalog.Table("t__old_99")
		require.NoError(t, err)
		require.Empty(t, r.keys())
	})
}
