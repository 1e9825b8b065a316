package integration

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestIngest_ARebuildUndoesNoEditAfterPurgesAndCopies(t *testing.T) {
	keyed := protocol.Options{PrimaryKey: []string{"k"}, PartitionBy: []string{"k"}}
	write := func(r *ingestRig) {
		r.write("rows", arrowtest.Rows(r.t, arrowtest.Schema("k int64, n int64"), "[1,10]"))
	}
	for name, c := range map[string]struct {
		options protocol.Options
		reason  string
		edit    func(*ingestRig)
	}{
		"a correction": {keyed, "another writer", write},
		"an append":    {protocol.Options{}, "another writer", write},
		"a delete that empties a partition": {keyed, "another writer", func(r *ingestRig) {
			w, err := r.tables.NewWriter(r.ctx, "rows", tableclient.WriterOptions{Delete: true})
			require.NoError(r.t, err)
			require.NoError(r.t, w.Write(arrowtest.Rows(r.t, arrowtest.Schema("k int64"), "[1]")))
			require.NoError(r.t, w.Close())
		}},
		"a dropped partition": {keyed, "was dropped", func(r *ingestRig) { require.NoError(r.t, r.tables.DropPartition(r.ctx, "rows", "k=1")) }},
		"a trim": {protocol.Options{}, "were trimmed", func(r *ingestRig) {
			table, err := r.tables.DescribeTable(r.ctx, "rows")
			require.NoError(r.t, err)
			r.must(r.tables.Trim(r.ctx, protocol.Bucket{Table: table.ID}, 1))
		}},
		"rows that were left out": {protocol.Options{}, "has removed rows", func(r *ingestRig) {
			r.awaitRebuild(r.startTableRebuild(protocol.Reshape{Where: "k != 1"}), protocol.RebuildDone)
		}},
		"a deleted ingestion": {keyed, "another writer", func(r *ingestRig) {
			r.must(r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{Name: "other", Topic: "t", Table: "rows"}))
			require.NoError(r.t, r.tables.DeleteIngestion(r.ctx, "other"))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				r.create(protocol.IngestionSpec{Options: c.options})
				r.produce(0, `{"k":1,"n":1000}`, `{"k":2,"n":2}`)
				r.caughtUp()
				ingested := r.read("rows")
				c.edit(r)
				for range 2 {
					r.must(r.tables.PurgeTable(r.ctx, "rows"))
					r.Stop()
					r.start()
					check, err := r.tables.CheckIngestionRebuild(r.ctx, protocol.RebuildIngestion{Name: "i"})
					require.NoError(t, err)
					require.Contains(t, check.Reason, c.reason)
					require.Contains(t, r.rebuild(protocol.RebuildIngestion{}, `{}`, protocol.RebuildStopped).Reason, c.reason)
					r.awaitRebuild(r.startTableRebuild(protocol.Reshape{}), protocol.RebuildDone)
				}
				r.rebuild(protocol.RebuildIngestion{AllowLoss: true}, `{}`, protocol.RebuildDone)
				r.rebuild(protocol.RebuildIngestion{}, `{}`, protocol.RebuildDone)
				require.ElementsMatch(t, ingested, r.read("rows"))
			})
		})
	}
}
