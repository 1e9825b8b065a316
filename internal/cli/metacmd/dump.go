package metacmd

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/inspect"
	"github.com/tidemark-io/tidemark/internal/meta"
)

func newMetaDump() *cobra.Command {
	c := &cobra.Command{
		Use:   "dump [TABLE...]",
		Short: "Print what a metadata log says, table by table",
		Long: `Print the state of a metadata log, all of it or the named tables: nodes, topics, keys, streams, transfers, stream-sets,
stream-objects, prepared, destroyed, tables, schemas, partitions, buckets and dropped. A log with a damaged entry is printed
up to that entry, and the exit code is then 1.

The log is the file in the data directory of a stopped server, or the one in etcd that --meta-url names, which servers may
be using. Nothing is written.`,
		Example: `  tidemark meta dump --data-dir /var/lib/tidemark
  tidemark meta dump topics nodes --meta-url etcd://10.0.0.1:2379/prod
  tidemark meta dump streams --output json`,
	}
	output := cli.AddOutputFlag(c)
	settings := addMetaFlags(c)
	c.Args = func(c *cobra.Command, tables []string) error { return checkTables(c, tables) }
	c.ValidArgsFunction = func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		return inspect.MetaTableNames(), cobra.ShellCompDirectiveNoFileComp
	}
	c.RunE = inspects(settings, output, func(c *cobra.Command, found *meta.Inspection, tables []string, asJSON bool) (err error) {
		err = inspect.DumpMeta(c.OutOrStdout(), found, tables, asJSON)
		if err == nil && len(found.Findings) > 0 {
			err = found.Findings[0]
		}
		return err
	})
	return c
}

func checkTables(c *cobra.Command, tables []string) error {
	for _, name := range tables {
		if !slices.Contains(inspect.MetaTableNames(), name) {
			return cli.Usagef(c, "there is no table %q; there are %s", name, strings.Join(inspect.MetaTableNames(), ", "))
		}
	}
	return nil
}
