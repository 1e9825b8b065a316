package command

import (
	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
)

// addDryRun gives --dry-run to the commands that only preview until they get --execute, so that it is right for every preview.
func addDryRun(c *cobra.Command) {
	for _, sub := range c.Commands() {
		addDryRun(sub)
	}
	execute := c.Flags().Lookup("execute")
	if execute == nil || c.Flags().Lookup("dry-run") != nil {
		return
	}
	dryRun := c.Flags().Bool("dry-run", false, "change nothing, as without --execute")
	checkArguments := c.Args
	c.Args = func(c *cobra.Command, args []string) error {
		if *dryRun && execute.Value.String() == "true" {
			return cli.Usagef(c, "--dry-run and --execute exclude each other")
		}
		if checkArguments == nil {
			return nil
		}
		return checkArguments(c, args)
	}
}
