package tablecmd

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func newIngestCreate(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:   "create NAME",
		Short: "Start to fill a table from a topic",
		Long: `Start to fill a table from a topic. The table is created from the first records unless it exists, and follows their
schema. With a primary key, records are upserts and tombstones delete. The ingestion runs with your rights.

` + placeHelp,
		Example: `  tidemark ingest create orders --topic orders --table shop.orders
  tidemark ingest create clicks --include timestamp,offset --partition-by 'day(_timestamp)' --from -1h
  tidemark ingest create pushes --topic events --where "type = 'push'" --column repo_id=repository.id --exclude sender.email
  tidemark ingest create users --topic pg.public.users --table shop.users --format debezium
  tidemark ingest create shop --topics 'pg\.public\.(.*)' --table 'shop.$1'`,
		Args: cli.Exactly("NAME"),
	}
	var body protocol.CreateIngestion
	flags := c.Flags()
	flags.StringVar(&body.Topic, "topic", "", "the `TOPIC` to read (default NAME)")
	flags.StringVar(&body.Topics, "topics", "", "read each topic whose name matches this `REGEXP`, also later ones; $1 in --table is its first group")
	flags.StringVar(&body.Table, "table", "", "the `TABLE` to fill (default NAME)")
	settings := addIngestSettings(c, &body.IngestionSpec)
	from := addPlaceFlags(c, "start", "begin")
	wait := addIngestWaitFlag(c)
	ifNotExists := flags.Bool("if-not-exists", false, "succeed if an ingestion has the name")
	dryRun := flags.Bool("dry-run", false, "make the checks, show the table that the first records would create, and change nothing")
	c.PreRunE = func(c *cobra.Command, args []string) (err error) {
		if err := cli.Exclusive(c, "dry-run", "wait", "if-not-exists"); err != nil {
			return err
		}
		body.Name = args[0]
		switch {
		case body.Topics == "":
			body.Topic = cmp.Or(body.Topic, body.Name)
		case body.Topic != "":
			return cli.Usagef(c, "--topic does not go with --topics")
		case body.Table == "":
			return cli.Usagef(c, "--topics needs --table, such as 'shop.$1'")
		}
		body.Table = cmp.Or(body.Table, body.Name)
		if err := settings.parse(c); err != nil {
			return err
		}
		body.From, err = from.parse(c)
		return err
	}
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		if *dryRun {
			return previewIngestion(ctx, c, body)
		}
		created, err := c.Client.CreateIngestion(ctx, body)
		if err == nil && created.Warning != "" {
			cli.Warnf(c.Command, "%s", created.Warning)
		}
		if err := reportCreated(c, err, *ifNotExists); err != nil || !*wait {
			return err
		}
		i, err := catchUp(ctx, c, body.Name)
		if err == nil && i.Warning != "" && (created == nil || created.Warning != i.Warning) { // the table exists only now
			cli.Warnf(c.Command, "%s", i.Warning)
		}
		if err == nil && i.Records == 0 && i.Filtered > 0 {
			cli.Warnf(c.Command, "--where has left out all %d records; names in it are case-sensitive, and text needs single quotes", i.Filtered)
		}
		return err
	})
}

func previewIngestion(ctx context.Context, c fclient.Call, body protocol.CreateIngestion) error {
	check, err := c.Client.CheckIngestion(ctx, body)
	if err != nil {
		return err
	}
	if c.AsJSON {
		return render.WriteJSON(c.OutOrStdout(), check)
	}
	if check.Warning != "" {
		cli.Warnf(c.Command, "%s", check.Warning)
	}
	text := "would create " + body.Name
	if len(check.Topics) > 0 {
		text += ", for now with the topics " + strings.Join(check.Topics, ", ")
	}
	if t := check.NewTable; t != nil {
		text += ", and the table " + fclient.ShortName(t.Name) + ": " + arrowtext.FormatFields(t.Schema.Fields())
	}
	return cli.ReportActions(c.Command, []cli.Action{{Text: text}}, false)
}
