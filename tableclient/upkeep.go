package tableclient

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// RepairOptions are the options of [Client.RepairTable].
type RepairOptions struct {
	// Execute makes the changes. Without it the result is a plan.
	Execute bool
	// Quick reads only the footers of data files and the sizes of snapshot files, and so misses damage in their rows.
	Quick bool
}

// RepairTable examines the Iceberg copy and the primary-key snapshots of a table, rebuilds what other files, the log or the current
// rows still have, and names the offsets that are gone. It may take up to a day.
func (c *Client) RepairTable(ctx context.Context, name string, o RepairOptions) (repair protocol.Repair, err error) {
	body := flightrpc.RepairTable{Name: name, Execute: o.Execute, Quick: o.Quick}
	_, err = c.action(ctx, flightrpc.ActionRepairTable, body, &repair)
	return repair, err
}

// PurgeTable removes the rows that were deleted, overwritten or trimmed before the call, and the columns that were dropped, from the
// object store, the metadata and the nodes' data directories. For that it deletes a primary-key table's changelog so far, and all
// earlier Iceberg snapshots. The rows are gone only if the result's Left is empty. It may take up to a day, and may be repeated after any error.
func (c *Client) PurgeTable(ctx context.Context, name string) (purge protocol.Purge, err error) {
	_, err = c.action(ctx, flightrpc.ActionPurgeTable, protocol.Named{Name: name}, &purge)
	return purge, err
}

// DescribePurge says what a [Client.PurgeTable] of this client that has not returned yet is waiting for.
func (c *Client) DescribePurge(ctx context.Context, name string) (progress protocol.PurgeProgress, err error) {
	_, err = c.action(ctx, flightrpc.ActionDescribePurge, protocol.Named{Name: name}, &progress)
	return progress, err
}
