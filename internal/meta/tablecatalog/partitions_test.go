package tablecatalog

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestAWarningComesBeforeTheLimitOfBuckets(t *testing.T) {
	c := newAltered(t, meta.NewestLevel, "k int64")
	table, err := c.Create(t.Context(), "hourly", arrowtest.Schema("k int64"), protocol.Options{PartitionBy: []string{"k"}, Buckets: 4000})
	require.NoError(t, err)
	for k := range 20 {
		require.Empty(t, c.Warnings())
		_, err := c.EnsurePartition(t.Context(), table.ID, fmt.Sprint("k=", k))
		require.NoError(t, err)
	}
	require.Len(t, c.Warnings(), 1)
	require.Contains(t, c.Warnings()[0], "has 80000 buckets in 20 partitions")
}
