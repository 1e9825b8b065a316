package flightserver

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// sqlWrites returns the service that a new process of a node would have.
func (r *rig) sqlWrites(node int32) *sqlwrite.Service {
	return sqlwrite.New(sqlwrite.Options{
		NodeID: node, NodeEpoch: r.node.Epoch, Meta: r.node.Meta, Catalog: r.node.Catalog, Tables: r.server.service.o.Tables, Log: slog.New(slog.DiscardHandler),
		CaptureOf: func(*tablecatalog.Table) (string, error) { return "", nil },
	})
}

func (r *rig) beginCreation(writes *sqlwrite.Service, request sqlwrite.Request) sqlwrite.Statement {
	request.Command = sqlwrite.CreateTable
	statement, err := writes.Open(r.Context(), request, columns)
	require.NoError(r, err)
	require.NoError(r, statement.Add(arrowtest.Rows(r, columns, ann)))
	return statement
}

func TestANodeDropsOnlyTheTablesThatItsEarlierProcessLeftUnfinished(t *testing.T) {
	run(t, func(r *rig) {
		restarted := r.sqlWrites(1)
		abandoned := r.beginCreation(r.sqlWrites(1), sqlwrite.Request{Table: "abandoned"})
		running := r.beginCreation(restarted, sqlwrite.Request{Table: "running"})
		elsewhere := r.beginCreation(r.sqlWrites(11), sqlwrite.Request{Table: "elsewhere"})
		unfinished := r.node.Catalog.Names("")
		require.Len(r, unfinished, 3)
		require.Equal(r, []string{"default.abandoned"}, r.node.Catalog.RightsNames(unfinished[0]))
		_, err := r.node.Catalog.Create(r.Context(), "users__new_n1_own", columns, protocol.Options{})
		require.NoError(r, err)

		require.NoError(r, restarted.DropAbandoned(r.Context(), r.node.Meta.View()))
		_, err = abandoned.Finish(nil)
		require.ErrorContains(r, err, "was not created")
		for _, statement := range []sqlwrite.Statement{running, elsewhere} {
			rows, err := statement.Finish(nil)
			require.NoError(r, err)
			require.EqualValues(r, 1, rows)
		}
		require.Equal(r, []string{"default.elsewhere", "default.running", "default.users__new_n1_own"}, r.node.Catalog.Names(""))
	})
}

func TestATableThatIsCreatedMeanwhileIsNotReplaced(t *testing.T) {
	run(t, func(r *rig) {
		writes := r.sqlWrites(1)
		plain := r.beginCreation(writes, sqlwrite.Request{Table: "people"})
		tolerant := r.beginCreation(writes, sqlwrite.Request{Table: "people", IfNotExists: true})
		r.put(bob)
		_, err := plain.Finish(nil)
		require.Equal(r, tableservice.Exists, tableservice.KindOf(err))
		rows, err := tolerant.Finish(nil)
		require.NoError(r, err)
		require.Zero(r, rows)
		require.Equal(r, []string{"default.people"}, r.node.Catalog.Names(""))

		_, err = writes.Open(r.Context(), sqlwrite.Request{Command: sqlwrite.Insert, Table: "people", TableID: 1 << 40}, columns)
		require.True(r, flightrpc.HasReason(err, flightrpc.ReasonConflict), "the rows were computed for another table")
	})
}
