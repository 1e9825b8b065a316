package importcmd

import (
	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
)

// New returns the command `tidemark import`.
func New() *cobra.Command {
	c := &cobra.Command{
		Use:     "import",
		Short:   "Take over the data of another server",
		Example: "  tidemark import kafka-dir /var/lib/kafka --data-dir tidemark-data",
		Args:    cli.NoArguments,
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(newImportKafkaDir())
	return c
}
