package tableclient

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// RebuildTable starts to build a table anew, with another key, layout or column types, and returns at once. The server swaps the new
// table in when it has all rows. A [Writer] then goes on in the new table, and a reader that follows the old one ends with an error
// for which [IsReplaced] is true.
func (c *Client) RebuildTable(ctx context.Context, request protocol.RebuildTable) (*protocol.Rebuild, error) {
	return actionResult[protocol.Rebuild](ctx, c, flightrpc.ActionRebuildTable, request)
}

// CheckRebuild reads all rows of a table, and says whether [Client.RebuildTable] would stop and how much space it needs. It changes
// nothing, and may take up to a day.
func (c *Client) CheckRebuild(ctx context.Context, request protocol.RebuildTable) (*protocol.RebuildCheck, error) {
	return actionResult[protocol.RebuildCheck](ctx, c, flightrpc.ActionCheckRebuild, request)
}

// RebuildIngestion is [Client.RebuildTable] for a table that is filled by decoding an ingestion's topic again.
func (c *Client) RebuildIngestion(ctx context.Context, request protocol.RebuildIngestion) (*protocol.Rebuild, error) {
	return actionResult[protocol.Rebuild](ctx, c, flightrpc.ActionRebuildIngestion, request)
}

// CheckIngestionRebuild makes the checks with which [Client.RebuildIngestion] begins. It changes nothing, and decodes no record.
func (c *Client) CheckIngestionRebuild(ctx context.Context, request protocol.RebuildIngestion) (*protocol.RebuildCheck, error) {
	return actionResult[protocol.RebuildCheck](ctx, c, flightrpc.ActionCheckIngestionRebuild, request)
}

// DescribeRebuild returns the state of a table's latest rebuild. The code is NotFound if there is none, or its old table is gone.
func (c *Client) DescribeRebuild(ctx context.Context, name string) (*protocol.Rebuild, error) {
	return actionResult[protocol.Rebuild](ctx, c, flightrpc.ActionDescribeRebuild, flightrpc.OnRebuild{Name: name})
}

// CancelRebuild ends a running rebuild, and leaves the table as it was.
func (c *Client) CancelRebuild(ctx context.Context, name string) (*protocol.Rebuild, error) {
	return actionResult[protocol.Rebuild](ctx, c, flightrpc.ActionCancelRebuild, flightrpc.OnRebuild{Name: name})
}

// AwaitRebuild returns the state of a rebuild once it is done or has stopped, which is no error. It passes each state before that to
// progress, unless that is nil. The rebuild goes on if ctx ends.
func (c *Client) AwaitRebuild(ctx context.Context, r *protocol.Rebuild, progress func(*protocol.Rebuild)) (*protocol.Rebuild, error) {
	body := flightrpc.OnRebuild{Name: r.Name, TableID: r.TableID}
	describe := func() (*protocol.Rebuild, error) {
		return actionResult[protocol.Rebuild](ctx, c, flightrpc.ActionDescribeRebuild, body)
	}
	return flightrpc.Await(ctx, r, describe, func(r *protocol.Rebuild) (bool, error) {
		if r.State == protocol.RebuildRunning && progress != nil {
			progress(r)
		}
		return r.State != protocol.RebuildRunning, nil
	})
}

// RenameTable gives a table another name. Open readers and writers, and ingestions, stay with the table. ACLs stay with the name.
func (c *Client) RenameTable(ctx context.Context, name, to string) (*protocol.Table, error) {
	return c.table(ctx, flightrpc.ActionRenameTable, flightrpc.RenameTable{Name: name, To: to})
}

// SwapTables is [Client.RenameTable] for two tables that exchange their names in one step. It must not be repeated blindly after an
// error, since a second call undoes the first.
func (c *Client) SwapTables(ctx context.Context, name, other string) error {
	table, err := c.DescribeTableBriefly(ctx, name)
	if err != nil {
		return err
	}
	body := flightrpc.RenameTable{Name: name, To: other, TableID: table.ID} // another node may get it again
	_, err = c.action(ctx, flightrpc.ActionSwapTables, body, nil)
	return err
}
