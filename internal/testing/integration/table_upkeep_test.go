package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestTable_AnyNodeRepairsAndPurgesATableThatAllNodesLead(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const schema, secret = "k int64, v string", "0qX7vZp1LkW9"
		machines := nodetest.NewCluster(t, 3)
		nodetest.ShareStore(machines)
		var nodes []*tableFixture
		for _, m := range machines {
			nodes = append(nodes, startTablesOn(t, m))
		}
		f := nodes[0]
		options := protocol.Options{Lake: true, LakeHistoryMs: 86_400_000, PrimaryKey: []string{"k"}, Buckets: 6}
		_, err := f.CreateTable(f.ctx, "t", arrowtest.Schema(schema), options)
		require.NoError(t, err)
		store, err := dir.Open(machines[0].Wrap(machines[0].FS), machines[0].Config.Store)
		require.NoError(t, err)
		defer func() { require.NoError(t, store.Close()) }()
		setAll := func(value string) (metadataKey string) {
			var rows []string
			for k := range 40 {
				rows = append(rows, fmt.Sprintf("[%d,%q]", k, value))
			}
			// Buckets begin to share a file after a round that changes most of them, but a round in the background can split a write.
			var status protocol.LakeStatus
			for try := 0; try < 5 && status.Files != 1; try++ {
				f.write(schema, strings.Join(rows, " "))
				status, err = f.SyncTable(f.ctx, "t")
				require.NoError(t, err)
			}
			metadataKey = status.MetadataLocation[strings.LastIndex(status.MetadataLocation, "lake/default/"):]
			lake := laketest.Open(t, store, metadataKey)
			require.Equal(t, slices.Sorted(slices.Values(rows)), slices.Sorted(slices.Values(lake.Lines(lake.Current()))))
			require.EqualValues(t, 1, status.Files, "the buckets share it")
			return metadataKey
		}

		for _, node := range nodes {
			require.NoError(t, store.Delete(f.ctx, setAll("kept")))
			repair, err := node.RepairTable(f.ctx, "t", tableclient.RepairOptions{Execute: true})
			require.NoError(t, err)
			require.Equal(t, 6, repair.Rewritten)

			setAll(secret)
			setAll("kept")
			require.NotEmpty(t, laketest.Search(t, store, secret))
			purge, err := node.PurgeTable(f.ctx, "t")
			require.NoError(t, err)
			require.Empty(t, purge.Left)
			require.Empty(t, laketest.Search(t, store, secret))
		}
	})
}
