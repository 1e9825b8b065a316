package sqlwrite

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// runRebuilds gives the rig's service rebuilds, which run until the test ends.
func (r *rig) runRebuilds() {
	n := r.node
	rebuilds := rebuild.New(rebuild.Options{
		Env: tablejob.Env{
			NodeID: hosttest.NodeID, Meta: n.Meta, Catalog: n.Catalog, Tables: r.service.o.Tables, Now: n.Now, Log: slog.New(slog.DiscardHandler),
		},
		MemoryBytes: 1 << 20, Store: func(context.Context) (objstore.Store, error) { return n.Objects(), nil },
	})
	r.service.o.Rebuilds = rebuilds
	r.reconcile(rebuilds.Jobs())
}

func TestStatementsThatRebuildATableWaitForEachOther(t *testing.T) {
	for _, options := range []protocol.Options{{}, fourBuckets} {
		withTables(t, func(t *testing.T, r *rig) {
			r.createNoted(options)
			r.runRebuilds()
			statements := []string{"truncate t", "truncate t", "truncate t"}
			if options.PrimaryKey == nil {
				statements = append(statements, "alter table t add primary key (id)")
			}
			answers := make(chan error)
			for id, statement := range statements {
				go func() {
					_, err := r.service.Run(r.ctx, Parse(statement, true), r.session)
					answers <- errors.Join(err, r.writeNote(r.ctx, id, "beside the others"))
				}()
			}
			for range statements {
				require.NoError(t, <-answers)
			}
			require.True(t, r.table().Keyed())
			r.expect("truncate t", ok)
			require.Empty(t, r.rows("t"))
			r.requireNoLoad()
		})
	}
}

func TestAReadWaitsUntilTheSwapOfALostStatementIsSaved(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		old := r.create(partitioned)
		var change tablecatalog.Change
		change.PutLoad(tablecatalog.Load{Staged: "lost", Node: hosttest.NodeID, NodeEpoch: r.node.Epoch() - 1, Swaps: old.ID})
		require.NoError(t, r.node.Catalog.Commit(r.ctx, &change))
		require.Empty(t, r.rows("t"), "the swap can no longer apply")
		r.swap()

		planned := make(chan error, 1)
		go func() {
			_, err := r.service.o.Tables.Plans.Plan(r.ctx, "t", flightrpc.Selection{})
			planned <- err
		}()
		r.service.o.SaveCatalog = func(context.Context) error { return errors.New("the store is down") }
		r.takeOver(r.ctx)
		r.pass(time.Second)
		require.Empty(t, planned)
		r.service.o.SaveCatalog = func(context.Context) error { return nil }
		r.takeOver(r.ctx)
		require.NoError(t, <-planned)
	})
}

func TestARetryThatWaitsForTheLockFollowsItsTableWhenThatIsReplacedAndDropped(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		old := r.create(partitioned)
		holder := r.service.newLoad(r.ctx, old)
		require.NoError(t, holder.lock())
		var locked []*load
		answer := make(chan error)
		go func() {
			answer <- r.service.Retry(r.ctx, noWorker{}, func(_ context.Context, a *Attempt) error {
				if a.lock == nil {
					return conflict(old)
				}
				locked = append(locked, a.lock)
				return nil
			})
		}()
		r.pass(time.Second)
		r.swap()
		retired, err := r.node.Catalog.ByID(old.ID)
		require.NoError(t, err)
		require.NoError(t, r.node.Catalog.Drop(r.ctx, retired))
		holder.close()
		require.NoError(t, <-answer)
		require.Len(t, locked, 1)
		require.Equal(t, r.table().ID, locked[0].target.ID)
	})
}
