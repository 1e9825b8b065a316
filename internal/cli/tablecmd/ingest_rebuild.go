package tablecmd

import (
	"context"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func newIngestRebuild(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "rebuild NAME", Short: "Decode the topic again into a new table, and swap that in", Args: cli.Exactly("NAME"),
		Long: `Fill a new table from the ingestion's topic, with the settings that are given, and swap it in. The old table stays in use until then.
The new one begins with the old one's columns and options: --schema adds columns or gives them other types. The rebuild refuses or stops
if the topic lacks something that the table has, or if records that were stored no longer fit. The command waits; if it is interrupted,
the server goes on.`,
		Example: "  tidemark ingest rebuild orders --schema 'address struct<city string>'\n  tidemark ingest rebuild orders --exclude email --drop email",
	}
	settings := addIngestSettings(c, &protocol.IngestionSpec{})
	settings.table.Flags.VisitAll(func(f *pflag.Flag) {
		switch f.Name {
		case "schema":
			f.Usage = "columns to add, or to give other types"
		case "buckets":
			f.DefValue = "0"
		case "bucket-key", "partition-by", "primary-key":
		default: // the server says to use 'table alter'
			f.Hidden = true
		}
	})
	rebuild := AddRebuildFlags(c)
	var body protocol.RebuildIngestion
	c.Flags().BoolVar(&body.AllowLoss, "allow-loss", false, "swap even if the new table lacks rows or writes that the old one has")
	c.PreRunE = func(c *cobra.Command, args []string) (err error) {
		if err := settings.parse(c); err != nil {
			return err
		}
		if body.Set, err = settings.changed(); err != nil {
			return err
		}
		o := settings.spec.Options
		body.RebuildTable, err = rebuild.Request(c, args[0], protocol.Reshape{BucketKey: o.BucketKey, PartitionBy: o.PartitionBy, PrimaryKey: o.PrimaryKey})
		return err
	}
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		ingestion, err := c.Client.DescribeIngestion(ctx, c.Args[0])
		if err != nil {
			return err
		}
		return rebuild.Run(ctx, RebuildCall{
			Command: c.Command, Client: c.Client, AsJSON: c.AsJSON, Table: ingestion.Table,
			Check: func() (*protocol.RebuildCheck, error) { return c.Client.CheckIngestionRebuild(ctx, body) },
			Start: func() (*protocol.Rebuild, error) { return c.Client.RebuildIngestion(ctx, body) },
		})
	})
}
