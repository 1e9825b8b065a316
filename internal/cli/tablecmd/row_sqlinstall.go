package tablecmd

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool/sqlenv"
)

func newSQLInstall() *cobra.Command {
	c := &cobra.Command{
		Use:   "install",
		Short: "Install DuckDB for this machine's server",
		Long: `Make a private Python environment with tested versions of DuckDB, pyarrow and fsspec, from PyPI.
Run it on each node, as the user of the server, which then finds it without a restart.`,
		Example: "  tidemark sql install",
		Args:    cli.Exactly(),
	}
	python := c.Flags().String("python", "python3", "the Python to make it from, version 3.14 or later")
	chosenDir := c.Flags().String("dir", "", "where to put it (default: tidemark/sql in $XDG_DATA_HOME or ~/.local/share)")
	c.RunE = func(c *cobra.Command, _ []string) error {
		dir := *chosenDir
		if dir == "" {
			var err error
			if dir, err = sqlenv.DefaultDir(); err != nil {
				return fmt.Errorf("%w; choose a place with --dir", err)
			}
		}
		changed, err := sqlenv.Install(c.Context(), *python, dir, c.ErrOrStderr())
		if err != nil {
			return err
		}
		report := fmt.Sprintf("installed %s in %s\n", strings.Join(sqlenv.Requirements(), ", "), dir)
		if !changed {
			report = "already " + report
		}
		if *chosenDir != "" {
			report += fmt.Sprintf("Start the server with --sql-python %s\n", sqlenv.Python(dir))
		}
		_, err = fmt.Fprint(c.OutOrStdout(), report)
		return err
	}
	return c
}
