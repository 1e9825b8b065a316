package tableservice

import (
	"context"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const stagedName = "default.t__new_1"

func (r *rig) lookUp(name string) *tablecatalog.Table {
	found, err := r.node.Catalog.Table(name)
	require.NoError(r.t, err)
	return found
}

// stage creates the table that is to replace "t".
func (r *rig) stage() {
	var change tablecatalog.Change
	require.NoError(r.t, r.node.Catalog.Stage(&change, stagedName, r.lookUp("t"), nil, dayAndN, protocol.Options{}, 1))
	require.NoError(r.t, r.node.Catalog.Commit(r.ctx, &change))
}

// swap gives the staged table the name "t", and retires the one that had it.
func (r *rig) swap() {
	old := r.lookUp("t")
	retired := tablecatalog.Lifecycle{Phase: tablecatalog.Retired, Owner: old.Name}
	var change tablecatalog.Change
	change.Set(old, tablecatalog.RetiredName(old.Name, old.ID), retired)
	change.Set(r.lookUp(stagedName), old.Name, tablecatalog.Lifecycle{})
	require.NoError(r.t, r.node.Catalog.Commit(r.ctx, &change))
}

func TestAWriteToATableThatWasLookedUpBeforeItsSwapHasTheRightsOfTheOwner(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		r.stage()
		staged := r.lookUp(stagedName)
		r.swap()

		_, err := r.Writes.AppendSourced(r.with(auth.Write), staged, routing.Target{}, nil)
		require.NoError(t, err)
		stranger := r.withRights(map[string][]auth.Operation{stagedName: {auth.Write}})
		_, err = r.Writes.AppendSourced(stranger, staged, routing.Target{}, nil)
		require.Equal(t, Denied, KindOf(err))
	})
}

func TestATableThatAppearsDuringACallHasTheRightsOfItsOwner(t *testing.T) {
	named := protocol.Named{Name: stagedName}
	calls := map[string]func(context.Context, *rig) error{
		"describe": func(ctx context.Context, r *rig) error {
			_, err := r.Catalog.DescribeTable(ctx, named)
			return err
		},
		"plan": func(ctx context.Context, r *rig) error {
			_, err := r.Plans.Plan(ctx, stagedName, flightrpc.Selection{})
			return err
		},
		"count": func(ctx context.Context, r *rig) error {
			_, err := r.Plans.Count(ctx, stagedName, flightrpc.Selection{})
			return err
		},
		"drop": func(ctx context.Context, r *rig) error { return r.DDL.DropTable(ctx, named) },
	}
	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			run(t, protocol.Options{}, func(t *testing.T, r *rig) {
				rights := map[string][]auth.Operation{stagedName: {auth.Read, auth.Delete}}
				if name == "count" {
					rights["t"] = []auth.Operation{auth.Describe} // enough for its plan
				}
				stranger := r.withRights(rights)
				authorizer := auth.FromContext(stranger).Authorizer
				acls := authorizer.ACLs
				stageOnce := sync.OnceFunc(r.stage)
				authorizer.ACLs = func() *auth.Index {
					stageOnce() // as if this node learned of the table just after the first check
					return acls()
				}
				require.Equal(t, Denied, KindOf(call(stranger, r)))
			})
		})
	}
}

func TestAListingThatASwapOvertakesShowsTheTablesAsTheyWere(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		r.stage()
		old := r.lookUp("t")
		before := r.node.Meta.View()
		r.swap()

		var listed []QueryableTable
		for _, table := range r.Catalog.listQueryable(before).tables {
			listed = append(listed, QueryableTable{Name: table.Name, ID: table.ID})
		}
		require.Equal(t, []QueryableTable{{Name: old.Name, ID: old.ID}}, listed)
	})
}
