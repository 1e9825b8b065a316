package tablecmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// usageTimeout keeps a bucket that is offline from holding up the description of its table.
const usageTimeout = 5 * time.Second

// usage is the size of a table in the object store.
type usage struct {
	LiveBytes   int64 `json:"live_bytes"`
	StoredBytes int64 `json:"stored_bytes"`
}

// usageOf sums up a table's buckets. If one does not answer, it warns and returns nil.
func usageOf(ctx context.Context, c fclient.Call, table *protocol.Table) *usage {
	var total usage
	for page := range slices.Chunk(flightrpc.BucketsOf(table.Buckets), flightrpc.MaxDescribedBuckets) {
		call, cancel := context.WithTimeout(ctx, usageTimeout)
		states, err := c.Client.DescribeBuckets(call, page)
		cancel()
		if err != nil {
			_, _ = fmt.Fprintf(c.ErrOrStderr(), "warning: the size of the table is unknown: %v\n", err)
			return nil
		}
		for _, state := range states { // topics report only the size of the log
			total.LiveBytes += max(state.LiveBytes, state.Bytes)
			total.StoredBytes += max(state.StoredBytes, state.Bytes)
		}
	}
	return &total
}
