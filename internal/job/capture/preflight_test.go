package capture

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgvalue"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestEachUnusableServerIsRefusedWithItsReason(t *testing.T) {
	usable := pgsource.Server{Version: pgsource.MinVersion, WALLevel: "logical", MayEmit: true, Synchronous: "replica1"}
	require.Empty(t, serverProblems(usable, "reader"))
	for reason, change := range map[string]func(*pgsource.Server){
		"15 or later":             func(s *pgsource.Server) { s.Version-- },
		"is a standby":            func(s *pgsource.Server) { s.IsStandby = true },
		"SET wal_level = logical": func(s *pgsource.Server) { s.WALLevel = "replica" },
		"list the standbys":       func(s *pgsource.Server) { s.Synchronous = "ANY 1 (*)" },
		"as if it were a standby": func(s *pgsource.Server) { s.Synchronous = `a, "Tidemark"` },
		"pg_logical_emit_message": func(s *pgsource.Server) { s.MayEmit = false },
	} {
		server := usable
		change(&server)
		require.ErrorContains(t, refuseProblems(serverProblems(server, "reader")), reason)
	}
}

func TestTheChunksOfAHypertableAreNeitherChosenNorAltered(t *testing.T) {
	hypertable := pgsource.Relation{OID: 1, Schema: "public", Name: "m"}
	chunk := pgsource.Relation{OID: 2, Schema: "_timescaledb_internal", Name: "_hyper_1_1_chunk"}
	all, err := newSelection(&definition{Tables: []string{"*.*"}})
	require.NoError(t, err)
	listing := pgsource.NewListing([]pgsource.Listed{{Relation: hypertable}, {Relation: chunk, Parents: []uint32{1}}})
	first, _ := all.chooseFirst(listing)
	require.Equal(t, []uint32{1}, first)
	source := &pgsource.Table{Relation: hypertable, Members: []pgsource.Member{{Relation: hypertable}, {Relation: chunk}}}
	require.Equal(t, `ALTER TABLE "public"."m" REPLICA IDENTITY FULL;`, keySQL(source))
}

func TestOnlyTablesWithAUsableKeyAreOrStayPublished(t *testing.T) {
	own := func(t *pgsource.Table) { t.IsOwned = true }
	_, publish := publicationChanges(&pgsource.Catalog{Tables: []*pgsource.Table{orders(own).Source}})
	require.Len(t, publish, 1)
	for reason, change := range map[string]func(*pgsource.Table){
		"no primary key":        func(t *pgsource.Table) { t.Key = nil },
		"deferrable":            func(t *pgsource.Table) { t.IsKeyDeferrable = true },
		"unlogged":              func(t *pgsource.Table) { t.HasUnlogged = true },
		"does not send":         func(t *pgsource.Table) { t.Columns[0].IsGenerated = true },
		"REPLICA IDENTITY FULL": func(t *pgsource.Table) { t.HasGeneratedIdentity = true },
		"lacks its key":         func(t *pgsource.Table) { t.LacksIdentity = true },
	} {
		source := orders(own, change).Source
		require.Contains(t, keyProblem(source).Text, reason)
		catalog := &pgsource.Catalog{Tables: []*pgsource.Table{source}}
		_, publish := publicationChanges(catalog)
		require.Empty(t, publish, reason)
		catalog.Publication.Members = []pgsource.Relation{source.Relation}
		unpublish, _ := publicationChanges(catalog)
		require.Equal(t, catalog.Publication.Members, unpublish, reason)
	}
}

func TestRefusedWritesGetTheSQLThatSuitsThePublication(t *testing.T) {
	source := orders(func(t *pgsource.Table) { t.Key = nil }).Source
	require.Nil(t, refusedWrites("p", source))
	source.IsPublished = true
	require.Equal(t, `ALTER PUBLICATION "p" DROP TABLE ONLY "public"."orders";`, refusedWrites("p", source).SQL)
	source.Membership = 0
	require.Equal(t, `ALTER TABLE "public"."orders" REPLICA IDENTITY FULL;`, refusedWrites("p", source).SQL)
	source.HasFullIdentity = true
	require.Nil(t, refusedWrites("p", source))
}

func TestAnAdministratorGetsTheSQLThatTheUserMayNotRun(t *testing.T) {
	const create = `CREATE PUBLICATION "p" FOR TABLE ONLY "public"."orders";`
	for name, c := range map[string]struct {
		ownsPublication, ownsTable, mayCreate bool
		publication                           pgsource.Publication
		ours, theirs                          []string
	}{
		"all rights":     {ownsPublication: true, ownsTable: true, mayCreate: true, ours: []string{create}},
		"not the owner":  {ownsPublication: true, mayCreate: true, theirs: []string{create}},
		"without CREATE": {ownsPublication: true, ownsTable: true, theirs: []string{create}},
		"a missing one":  {ownsTable: true, mayCreate: true, theirs: []string{create}},
		"an incomplete one": {publication: pgsource.Publication{OID: 1}, theirs: []string{
			`ALTER PUBLICATION "p" SET (publish = 'insert, update, delete, truncate');`, `ALTER PUBLICATION "p" ADD TABLE ONLY "public"."orders";`,
		}},
	} {
		var plan protocol.CapturePlan
		d := &definition{Publication: "p", OwnsPublication: c.ownsPublication}
		source := orders(func(t *pgsource.Table) { t.IsOwned = c.ownsTable }).Source
		planPublication(&plan, d, c.publication, []*pgsource.Table{source}, c.mayCreate)
		var theirs []string
		for _, problem := range plan.Problems {
			theirs = append(theirs, problem.SQL)
		}
		require.Equal(t, c.ours, plan.SQL, name)
		require.Equal(t, c.theirs, theirs, name)
	}
}

func TestANumberThatAnEarlierReleaseStoredAsTextStaysSo(t *testing.T) {
	source := orders(func(t *pgsource.Table) { t.Columns[1].IsNumeric = true }).Source
	earlier := newShape(orders(func(*pgsource.Table) {}).Source, pgsource.Publication{}, selection{}, history{})
	require.Equal(t, pgvalue.Decimal, newShape(source, pgsource.Publication{}, selection{}, history{}).Stored[2].Kind)
	kept := newShape(source, pgsource.Publication{}, selection{}, history{stored: earlier})
	require.Equal(t, pgvalue.Text, kept.Stored[2].Kind)
	require.Contains(t, kept.notes()[0], "as text: note")
}

func TestAnExcludedColumnCannotLeakThroughATypoOrARename(t *testing.T) {
	spec := protocol.CaptureSpec{Tables: []string{"*"}, Exclude: []string{"orders.note", "orders.bdoy", "*.later"}}
	chosen, err := newSelection(&definition{CaptureSpec: spec})
	require.NoError(t, err)
	all := pgsource.NewListing([]pgsource.Listed{{Relation: orders().Source.Relation}})
	problems, warnings := chosen.unmatched(&pgsource.Catalog{Tables: []*pgsource.Table{orders().Source}, Listing: all})
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], "*.later")
	require.Len(t, problems, 1)
	require.Contains(t, problems[0].Text, "orders.bdoy")

	state := &tableState{Shape: newShape(orders().Source, pgsource.Publication{}, chosen, history{})}
	renamed := orders(func(t *pgsource.Table) { t.Columns[1].Name = "remark" }).Source
	before := history{lineage: knownShapes{}.lineageOf(renamed, all, state)}
	require.Equal(t, []string{"remark"}, newShape(renamed, pgsource.Publication{}, chosen, before).leftOut())
	require.Empty(t, newShape(renamed, pgsource.Publication{}, selection{}, before).leftOut())

	// The pattern was given while the capture was paused, and the column was renamed before it went on.
	before.lineage = knownShapes{}.lineageOf(renamed, all, &tableState{Shape: orders()})
	require.Equal(t, []string{"remark"}, newShape(renamed, pgsource.Publication{}, chosen, before).leftOut())
}
