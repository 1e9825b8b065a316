package tablecmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

const renameHelp = `Rows, offsets and Iceberg snapshots go with the table, and so do its ingestions and the readers and writers that are open. ACLs
stay with the name. The changelog topic of a primary-key table is deleted, and created again under the new name.`

func newRename(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "rename TABLE NAME", Short: "Give a table another name", Args: cli.Exactly("TABLE", "NAME"),
		Long:    "Give a table another name, also in another database.\n\n" + renameHelp,
		Example: "  tidemark table rename trips taxi.trips",
	}
	return connected(c, server, func(ctx context.Context, c call) error {
		if _, err := c.client.RenameTable(ctx, c.args[0], c.args[1]); err != nil {
			return err
		}
		done := action("renamed", c.args[0])
		done.Text += " to " + render.Text(c.args[1])
		return cli.ReportActions(c.Command, []cli.Action{done}, c.asJSON)
	})
}

func newSwap(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "swap TABLE OTHER", Short: "Exchange the names of two tables", Args: cli.Exactly("TABLE", "OTHER"),
		Long:    "Exchange the names of two tables in one step, so that each name always has a table.\n\n" + renameHelp,
		Example: "  tidemark table swap prices prices_next",
	}
	return connected(c, server, func(ctx context.Context, c call) error {
		if err := c.client.SwapTables(ctx, c.args[0], c.args[1]); err != nil {
			return err
		}
		done := action("swapped", c.args[0])
		done.Text += " and " + render.Text(c.args[1])
		return cli.ReportActions(c.Command, []cli.Action{done}, c.asJSON)
	})
}
