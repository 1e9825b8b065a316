package tableclient

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// SyncTable returns once every row that was acknowledged before the call is committed to the table's Iceberg copy. The
// table must have the option Lake.
func (c *Client) SyncTable(ctx context.Context, name string) (protocol.LakeStatus, error) {
	return c.lake(ctx, flightrpc.ActionSyncTable, name)
}

// DescribeLake returns the lag, size and last error of the Iceberg copy of a table that has the option Lake.
func (c *Client) DescribeLake(ctx context.Context, name string) (protocol.LakeStatus, error) {
	return c.lake(ctx, flightrpc.ActionDescribeLake, name)
}

func (c *Client) lake(ctx context.Context, action, name string) (status protocol.LakeStatus, err error) {
	_, err = c.action(ctx, action, flightrpc.OnLake{Name: name}, &status)
	return status, err
}
