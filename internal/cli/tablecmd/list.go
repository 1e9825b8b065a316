package tablecmd

import (
	"context"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

func newList(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List tables", Args: cli.NoArguments,
		Example: "  tidemark table list\n  tidemark table list --database kafka",
	}
	database := c.Flags().String("database", "", "only the tables of this `DATABASE` (default all but kafka)")
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		names, err := c.Client.ListTables(ctx, *database)
		if err != nil {
			return err
		}
		all := []description{}
		for _, name := range names {
			if table, err := c.Client.DescribeTable(ctx, name); err == nil {
				all = append(all, describe(table))
			} else if status.Code(err) != codes.NotFound { // dropped meanwhile
				return err
			}
		}
		if c.AsJSON {
			return render.WriteJSON(c.OutOrStdout(), all)
		}
		out := render.NewTable(c.OutOrStdout(), "TABLE", "COLUMNS", "BUCKETS", "PRIMARY KEY")
		for _, d := range all {
			out.Row(fclient.ShortName(d.Name), len(d.Columns), d.Buckets, render.Dash(strings.Join(d.Options.PrimaryKey, ",")))
		}
		return out.Flush()
	})
}
