package objecttopic

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/changelogmap"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestAChangelogTopicStopsGrowingAtTheLimitOfATopic(t *testing.T) {
	const buckets = 4000
	node, ctx := hosttest.Start(t, meta.NewestLevel), t.Context()
	key := []string{"day"}
	table, err := node.Catalog.Create(ctx, "t", arrowtest.Schema("day int64"), protocol.Options{PrimaryKey: key, PartitionBy: key, Buckets: buckets})
	require.NoError(t, err)
	state := node.Meta.View()
	for day := range 26 {
		state, _ = state.Apply(state.Index()+1, meta.Entry{Commands: []meta.Command{meta.CreatePartition{Table: table.ID, Key: fmt.Sprint("day=", day)}}})
		stored, _ := state.TableByID(table.ID)
		require.EqualValues(t, min((day+1)*buckets, meta.MaxPartitions), changelogmap.Map{Table: stored}.Partitions())
	}
}
