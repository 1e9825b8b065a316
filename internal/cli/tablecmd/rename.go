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
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		if _, err := c.Client.RenameTable(ctx, c.Args[0], c.Args[1]); err != nil {
			return err
		}
		done := fclient.Action("renamed", c.Args[0])
		done.Text += " to " + render.Text(c.Args[1])
		return cli.ReportActions(c.Command, []cli.Action{done}, c.AsJSON)
	})
}

func newSwap(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "swap TABLE OTHER", Short: "Exchange the names of two tables", Args: cli.Exactly("TABLE", "OTHER"),
		Long:    "Exchange the names of two tables in one step, so that each name always has a table. It is refused if an ingestion fills only one of them.\n\n" + renameHelp,
		Example: "  tidemark table swap prices prices_next",
	}
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		if err := c.Client.SwapTables(ctx, c.Args[0], c.Args[1]); err != nil {
			return err
		}
		done := fclient.Action("swapped", c.Args[0])
		done.Text += " and " + render.Text(c.Args[1])
		return cli.ReportActions(c.Command, []cli.Action{done}, c.AsJSON)
	})
}
