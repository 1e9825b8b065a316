package ingest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/formernames"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func draftWith(columns string) *tablecatalog.Table {
	return draftTable("db.rows", &protocol.RebuildCheck{Schema: protocol.Schema{Schema: arrowtest.Schema(columns)}})
}

// renamedAfterGrowth is a table whose column amt is renamed just after it has gained the column extra.
type renamedAfterGrowth struct{ draft }

func (r *renamedAfterGrowth) alter(context.Context, *tablecatalog.Table, *convert.Growth) error {
	r.current = draftWith("amount int64, extra int64")
	r.current.Versions[0].ID = 2
	r.current.Lifecycle.FormerNames = formernames.Names{"amt": {Name: "amount"}}
	return nil
}

func TestAColumnThatIsRenamedWhileRecordsAreFittedGetsTheirValues(t *testing.T) {
	s, d, _ := newKeyedIngestion(t, meta.NewestLevel)
	d.Format = "json"
	d.Strict = true
	r := newRun(s.checker.dryWorker(d), &renamedAfterGrowth{draft{current: draftWith("amt int64")}}, 0)
	p, err := r.convert(t.Context(), group{records: []convert.Record{{Value: []byte(`{"amt":10,"extra":1}`)}}})
	require.NoError(t, err)
	require.Empty(t, p.batch.Failures)
	require.Equal(t, "amount", p.batch.Rows.ColumnName(0))
	require.Equal(t, "10", p.batch.Rows.Column(0).ValueStr(0))
}

func TestARenameOrADropIsRefusedWhileTheIngestionIsRebuilt(t *testing.T) {
	s, _, table := newKeyedIngestion(t, meta.NewestLevel)
	require.NoError(t, s.definitions.store(t.Context(), &definition{Name: refillPrefix + "i", Topic: "t", Table: table.Name, Refills: "i"}))
	rebuilding := *table
	rebuilding.Lifecycle.Phase = tablecatalog.Copying
	for columns, shape := range map[string]protocol.Reshape{
		"id int64":               {Drop: []string{"amt"}},
		"id int64, amount int64": {Rename: map[string]string{"amt": "amount"}},
	} {
		plan := rebuild.Plan{Table: &rebuilding, Shape: shape, Schema: arrowtest.Schema(columns), Options: table.Options, IsInPlace: true}
		_, err := s.Refills.CheckPlan(t.Context(), plan)
		require.ErrorContains(t, err, "'tidemark ingest rebuild i --cancel'")
	}
}
