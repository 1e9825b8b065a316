// Package tablecmd holds the commands on tables: `tidemark table`, `ingest` and `capture`, and those that write and read rows.
package tablecmd

import (
	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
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
