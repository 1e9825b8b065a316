package tablecmd

import (
	"context"
	"errors"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
)

func newDrop(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "drop TABLE...", Aliases: []string{"delete"}, Short: "Delete tables, or partitions, with all rows", Args: cli.AtLeastOne("TABLE"),
		Long:    "Delete tables, or partitions, with all rows. That cannot be undone, so on a terminal the command asks first.",
		Example: "  tidemark table drop trips\n  tidemark table drop events --partition day=2026-01-31",
	}
	var partitions []string
	c.Flags().StringArrayVar(&partitions, "partition", nil, "drop only this partition, as 'table offsets' names it; may be repeated")
	cli.NameValue(c.Flags(), "partition", "COLUMN=VALUE")
	ifExists := c.Flags().Bool("if-exists", false, "succeed if there is nothing to drop")
	confirmation := cli.AddConfirmation(c)
	return server.Connected(c, func(ctx context.Context, c fclient.Call) (failed error) {
		confirmed, err := confirmation.Ask(c.Command, c.AsJSON, func() ([]cli.Action, error) { return previewDrops(ctx, c, partitions, *ifExists) })
		if !confirmed {
			return err
		}
		var done []cli.Action
		record := func(name string, err error) {
			if err == nil {
				done = append(done, fclient.Action("dropped", name))
			} else if !*ifExists || status.Code(err) != codes.NotFound {
				failed = errors.Join(failed, err)
			}
		}
		for _, name := range c.Args {
			if !c.Flags().Changed("partition") { // an empty variable in a script must not drop the table
				record(name, c.Client.DropTable(ctx, name))
			}
			for _, partition := range partitions {
				record(name+"/"+partition, c.Client.DropPartition(ctx, name, partition))
			}
		}
		return errors.Join(failed, cli.ReportActions(c.Command, done, c.AsJSON))
	})
}
