package logcmd

import (
	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/inspect"
)

func newLogDump() *cobra.Command {
	var records bool
	c := &cobra.Command{
		Use:   "dump PATH",
		Short: "Print the batches of a partition, or the contents of one of its files",
		Long: `Print the batches of a partition's directory, or the contents of one file: .log, .index, .timeindex, .txnindex,
.snapshot or leader-epoch-checkpoint, written by Tidemark or by Apache Kafka. Nothing is opened for writing, so the command
is safe on the files of a running server.`,
		Example: `  tidemark log dump tidemark-data/orders-0
  tidemark log dump tidemark-data/orders-0/00000000000000000000.log --records
  tidemark log dump tidemark-data/orders-0/00000000000000000000.timeindex --output json`,
		Args: cli.Exactly("PATH"),
	}
	c.Flags().BoolVarP(&records, "records", "r", false, "print the records of each batch too")
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		return inspect.DumpLog(c.OutOrStdout(), args[0], inspect.DumpOptions{JSON: asJSON, Records: records})
	}
	return c
}
