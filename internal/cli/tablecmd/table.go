// Package tablecmd implements `tidemark table`, which manages tables and their buckets.
package tablecmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/tableclient"
)

// New returns the command `tidemark table`.
func New() *cobra.Command {
	c := &cobra.Command{
		Use:   "table",
		Short: "Create, list, describe, change and drop tables",
		Long:  "Manage tables. A TABLE is NAME or DATABASE.NAME; the database kafka shows every topic as a read-only table.",
		Example: `  tidemark table create trips --schema 'id int64, at timestamp, fare decimal(9, 2)'
  tidemark table describe trips`,
		Args: cli.NoArguments,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	server := fclient.AddFlags(c)
	c.AddCommand(newCreate(server), newList(server))
	onTables := []*cobra.Command{
		newDescribe(server), newAlter(server), newDrop(server), newOffsets(server), newTrim(server), newSync(server), newRepair(server), newPurge(server),
		newRebuild(server), newRename(server), newSwap(server),
	}
	for _, sub := range onTables {
		sub.ValidArgsFunction = server.CompleteTable
		c.AddCommand(sub)
	}
	return c
}

// call is one run of a subcommand.
type call struct {
	*cobra.Command
	client *tableclient.Client
	args   []string
	asJSON bool
}

// connected gives c the --output flag and makes it run do with a client.
func connected(c *cobra.Command, server *fclient.Flags, do func(context.Context, call) error) *cobra.Command {
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		return server.With(c, func(ctx context.Context, client *tableclient.Client) error {
			return do(ctx, call{c, client, args, asJSON})
		})
	}
	return c
}

func action(done, name string) cli.Action {
	return cli.Action{Name: name, Done: done, Text: done + " " + render.Text(name)}
}
