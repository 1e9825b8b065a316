package tablecmd

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
)

func newGuardSQL() *cobra.Command {
	return &cobra.Command{
		Use:   "guard-sql",
		Short: "Print the SQL that keeps a table writable when its primary key is dropped",
		Long: `PostgreSQL refuses to update a published table that has no key. This command prints the SQL for an event trigger, which takes
such a table out of the publications named tidemark_* in the transaction that drops the key. A superuser runs it once in each
source database. DROP SCHEMA tidemark_guard CASCADE removes it. The command needs no server.`,
		Example: "  tidemark capture guard-sql | psql -U postgres shop",
		Args:    cli.NoArguments,
		RunE: func(c *cobra.Command, _ []string) error {
			_, err := io.WriteString(c.OutOrStdout(), pgsource.GuardSQL())
			return err
		},
	}
}
