package tablecmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// NewIngest returns the command `tidemark ingest`.
func NewIngest() *cobra.Command {
	c := &cobra.Command{
		Use:   "ingest",
		Short: "Fill tables from topics, exactly once",
		Long:  "Manage ingestions. The server runs each: it decodes the committed records of a topic and stores them as rows of a table.",
		Example: `  tidemark ingest create orders --topic orders --table shop.orders
  tidemark ingest describe orders`,
		Args: cli.NoArguments,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	server := fclient.AddFlags(c)
	pause := newPause(server, (*tableclient.Client).PauseIngestion, "Stop ingestions until they are resumed", "  tidemark ingest pause orders")
	c.AddCommand(newIngestCreate(server), newIngestList(server), newIngestDescribe(server), pause, newIngestResume(server),
		newIngestAlter(server), newReplay(server), newIngestAccept(server), newIngestRebuild(server), newIngestDelete(server))
	return c
}

func newIngestResume(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "resume NAME...", Short: "Continue ingestions, or start them again at another place", Args: cli.AtLeastOne("NAME"),
		Long: "Continue ingestions where they stopped. With --from they start again, with the topic and the table that now have the names,\n" +
			"and store records again that were stored before.\n\n" + placeHelp,
		Example: "  tidemark ingest resume orders\n  tidemark ingest resume orders --skip\n  tidemark ingest resume orders --from start",
	}
	var body protocol.ResumeIngestion
	c.Flags().BoolVar(&body.Skip, "skip", false, "send the record that has paused the ingestion, or holds it up, to the errors table")
	from := addPlaceFlags(c, "", "start again")
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		if !from.isGiven(c) {
			return nil
		}
		if body.Skip {
			return cli.Usagef(c, "--skip does not go with --from")
		}
		place, err := from.parse(c)
		body.From = &place
		return err
	}
	return asChange(server, c, "resumed", func(client *tableclient.Client, ctx context.Context, name string) (*protocol.Ingestion, error) {
		body.Name = name
		return client.ResumeIngestion(ctx, body)
	})
}

func newIngestDelete(server *fclient.Flags) *cobra.Command {
	c, ifExists := newDelete("Remove ingestions and their positions; topics and tables stay", "  tidemark ingest delete orders")
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		return deleteEach(ctx, c, *ifExists, c.Client.DeleteIngestion)
	})
}
