package topiccmd

import (
	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
)

// NewTxn returns the command `tidemark txn`.
func NewTxn() *cobra.Command {
	c := &cobra.Command{
		Use:   "txn",
		Short: "List, describe and abort transactions",
		Example: `  tidemark txn list --state Ongoing
  tidemark txn describe payments-1
  tidemark txn abort payments-1`,
		Args: cli.NoArguments,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	client := kclient.AddFlags(c)
	c.AddCommand(newTxnList(client), newTxnDescribe(client), newTxnAbort(client))
	return c
}
