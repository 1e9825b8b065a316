package sqlwrite

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A and B each have their own view of the metadata. They share the buckets, whose requests to the store count as those of A.
func TestEveryOrderOfALoadAndItsTakeover(t *testing.T) {
	bound := orders.DefaultBound()
	bound.Faults = max(bound.Faults, 1)
	orders.Explore(t, bound, func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		var leader, first, second *rig
		w.Prepare("the table is created", func(context.Context) {
			n := hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), w.Store("A", mem.New()))
			leader = newRig(w.T, n, n.Meta, n.Catalog)
			leader.create(protocol.Options{Buckets: 2, BucketKey: []string{"id"}})
			first = leader.connect(w.Backend("A", metadata.Join()))
			second = leader.connect(w.Backend("B", metadata.Join()))
		})
		var answer error
		w.Step("A", "inserts into two buckets", func(ctx context.Context) {
			_, answer = first.service.Run(ctx, Parse(threeRows, true), first.session)
		})
		w.Step("B", "takes the load over", second.takeOver)
		w.Settle()
		var stored []string
		w.Prepare("what is left is taken over, and the table is read", func(ctx context.Context) {
			leader.takeOver(ctx)
			stored = leader.rows("t")
		})
		switch hasAll := slices.Equal(stored, allThree); {
		case len(leader.tables()) > 1:
			w.Failf("the tables are %v", leader.tables())
		case !hasAll && len(stored) > 0, !hasAll && answer == nil, hasAll && answer != nil && !MayHaveChanged(answer):
			w.Failf("the table has %v after the answer %v", stored, answer)
		case answer != nil && !w.HasSchedule():
			w.Failf("without a fault: %v", answer)
		}
	})
}

// The client writes through the buckets' leader, whose view of the metadata decides whether it waits.
func TestEveryOrderOfAnUpdateAClientsWriteAndATakeover(t *testing.T) {
	orders.Explore(t, orders.DefaultBound(), func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		var leader, first, second *rig
		w.Prepare("the table is filled", func(context.Context) {
			n := hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), w.Store("A", mem.New()))
			leader = newRig(w.T, n, n.Meta, n.Catalog)
			leader.createNoted(protocol.Options{PrimaryKey: []string{"id"}, Buckets: 2})
			first = leader.connect(w.Backend("A", metadata.Join()))
			second = leader.connect(w.Backend("B", metadata.Join()))
		})
		var answer, written error
		w.Step("A", "updates rows of two buckets", func(ctx context.Context) {
			_, answer = first.service.Run(ctx, Parse(updateAll, true), first.session)
		})
		w.Step("C", "writes another column of one", func(ctx context.Context) { written = leader.writeNote(ctx, 1, "kept") })
		w.Step("B", "takes the load over", second.takeOver)
		w.Settle()
		var stored string
		w.Prepare("what is left is taken over, and the table is read", func(ctx context.Context) {
			leader.takeOver(ctx)
			stored = strings.Join(leader.rows("t"), " ")
		})
		switch updated := strings.Count(stored, ",9,"); {
		case written == nil && !strings.Contains(stored, "kept"):
			w.Failf("the client's write is lost: %s", stored)
		case updated%6 != 0, updated == 0 && answer == nil, updated == 6 && answer != nil && !MayHaveChanged(answer):
			w.Failf("the table has %s after the answer %v", stored, answer)
		case tablecatalog.LockHolder(leader.node.Meta.View(), leader.table().ID) != "":
			w.Failf("the table is still locked")
		case cmp.Or(answer, written) != nil && !w.HasSchedule():
			w.Failf("without a fault: %v, %v", answer, written)
		}
	})
}

func (r *rig) table() *tablecatalog.Table {
	t, err := r.node.Catalog.Table("t")
	require.NoError(r.t, err)
	return t
}

// connect returns another process that writes to the rig's buckets. Their leader first applies its commands, as it does for a peer.
func (r *rig) connect(backend meta.Backend) *rig {
	log, err := meta.Open(r.ctx, backend, meta.Options{Node: hosttest.NodeID})
	require.NoError(r.t, err)
	r.t.Cleanup(func() { _, _ = log.Close(), backend.Close() })
	log.AfterPropose(func(ctx context.Context, _ *meta.State, _ []meta.Command) error { return r.node.Meta.CatchUp(ctx) })
	return newRig(r.t, r.node, log, tablecatalog.New(log, tablecatalog.Options{}))
}

// takeOver runs the job of each load once.
func (r *rig) takeOver(ctx context.Context) {
	for _, l := range tablecatalog.Loads(r.service.o.Meta.View()) {
		_ = loadJob{service: r.service, name: l.Staged}.Run(ctx) // the scene checks that no load is left
	}
}
