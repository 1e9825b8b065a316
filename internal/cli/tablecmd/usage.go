package tablecmd

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// usageTimeout keeps a bucket that is offline from holding up the description of its table.
	usageTimeout = 5 * time.Second
	usageCalls   = 16
)

// usage is the size of a table in the object store.
type usage struct {
	LiveBytes   int64 `json:"live_bytes"`
	StoredBytes int64 `json:"stored_bytes"`
}

// usageOf sums up a table's buckets. If one does not answer, it warns and returns nil.
func usageOf(ctx context.Context, c fclient.Call, table *protocol.Table) *usage {
	var live, stored atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(usageCalls)
	for _, p := range table.Buckets {
		group.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, usageTimeout)
			defer cancel()
			state, err := c.Client.DescribeBucket(ctx, p.Bucket)
			// Topics and nodes of release 0.2.0 report only the size of the log.
			live.Add(max(state.LiveBytes, state.Bytes))
			stored.Add(max(state.StoredBytes, state.Bytes))
			return err
		})
	}
	if err := group.Wait(); err != nil {
		_, _ = fmt.Fprintf(c.ErrOrStderr(), "warning: the size of the table is unknown: %v\n", err)
		return nil
	}
	return &usage{live.Load(), stored.Load()}
}
