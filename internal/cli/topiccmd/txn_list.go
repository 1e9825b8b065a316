package topiccmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

var stateNames = []string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"}

type listed struct {
	ID          string `json:"id"`
	State       string `json:"state"`
	ProducerID  int64  `json:"producer_id"`
	Coordinator int32  `json:"coordinator"`
}

func newTxnList(client *kclient.Flags) *cobra.Command {
	var states []string
	var hanging bool
	c := &cobra.Command{
		Use:   "list",
		Short: "List transactional ids, or hanging transactions",
		Example: `  tidemark txn list --state Ongoing
  tidemark txn list --hanging`,
		Args: cli.NoArguments,
	}
	c.Flags().StringSliceVar(&states, "state", nil, "only ids in `STATE`: "+strings.Join(stateNames, ", "))
	c.Flags().BoolVar(&hanging, "hanging", false, "list the transactions that are open in a partition and that no coordinator will end")
	c.MarkFlagsMutuallyExclusive("state", "hanging")
	output := cli.AddOutputFlag(c)
	c.RunE = client.Administers(output, func(c *cobra.Command, admin *kadm.Client, _ []string, asJSON bool) error {
		if hanging {
			return listHanging(c, admin, asJSON)
		}
		for i, state := range states {
			known := slices.IndexFunc(stateNames, func(name string) bool { return strings.EqualFold(name, state) })
			if known < 0 {
				return cli.Usagef(c, "--state: %q is not one of %s", state, strings.Join(stateNames, ", "))
			}
			states[i] = stateNames[known]
		}
		found, err := admin.ListTransactions(c.Context(), nil, states)
		if err != nil {
			return fmt.Errorf("listing transactions: %w", err)
		}
		rows := []listed{}
		for _, t := range found.Sorted() {
			rows = append(rows, listed{t.TxnID, t.State, t.ProducerID, t.Coordinator})
		}
		return printRows(c, rows, asJSON, "no transactional ids", []string{"TRANSACTIONAL ID", "STATE", "PRODUCER", "COORDINATOR"},
			func(r listed) []any { return []any{r.ID, r.State, r.ProducerID, r.Coordinator} })
	})
	return c
}

func printRows[R any](c *cobra.Command, rows []R, asJSON bool, none string, header []string, cells func(R) []any) error {
	if asJSON {
		return render.WriteJSON(c.OutOrStdout(), rows)
	}
	if len(rows) == 0 {
		_, err := fmt.Fprintln(c.ErrOrStderr(), none)
		return err
	}
	t := render.NewTable(c.OutOrStdout(), header...)
	for _, r := range rows {
		t.Row(cells(r)...)
	}
	return t.Flush()
}
