package tablecmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func newIngestAlter(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "alter NAME...", Short: "Change the settings of ingestions, and keep their positions", Args: cli.AtLeastOne("NAME"),
		Long: "Change the settings that are given, for the records that are not stored yet. The flags that define a table, other than --schema,\n" +
			"replace all earlier ones; a table that exists is changed with 'table alter'.",
		Example: "  tidemark ingest alter orders --format avro --subject orders-value\n  tidemark ingest alter orders --ignore-extra=false",
	}
	settings := addIngestSettings(c, &protocol.IngestionSpec{})
	var body protocol.AlterIngestion
	c.Flags().BoolVar(&body.TakeOver, "take-over", false, "run the ingestion with your rights from now on, instead of its creator's")
	c.PreRunE = func(c *cobra.Command, _ []string) (err error) {
		if err := settings.parse(c); err != nil {
			return err
		}
		body.Set, err = settings.changed()
		if err == nil && len(body.Set) == 0 && !body.TakeOver {
			return cli.Usagef(c, "give a setting to change")
		}
		return err
	}
	return asChange(server, c, "altered", func(client *tableclient.Client, ctx context.Context, name string) (*protocol.Ingestion, error) {
		body.Name = name
		return client.AlterIngestion(ctx, body)
	})
}

func newIngestAccept(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "accept NAME...", Short: "End the warning about the records that a table lacks", Args: cli.AtLeastOne("NAME"),
		Long: "Accept that the table lacks the records that the ingestion has rejected or missed so far, so that reads no longer warn of them.\n" +
			"They stay in the errors table, and 'ingest replay' can still store them. A later error begins a new warning.\n" +
			"The command also ends the warnings that the table may differ from its source.",
		Example: "  tidemark ingest accept orders",
	}
	return asChange(server, c, "accepted", (*tableclient.Client).AcceptIngestion)
}

func newReplay(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "replay NAME", Short: "Move the records that now fit from the errors table into the table", Args: cli.Exactly("NAME"),
		Long: "Move the records that now fit from the errors table into the table, each once and never over a newer row of its key. The others\n" +
			"stay, with their current reason. The command waits; if it is interrupted, the server goes on.",
		Example: "  tidemark ingest replay orders",
	}
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		result, err := replay(ctx, c, c.Args[0])
		if err != nil {
			return err
		}
		if c.AsJSON {
			return render.WriteJSON(c.OutOrStdout(), result)
		}
		_, err = fmt.Fprintf(c.OutOrStdout(), "replayed %s: %s\n", render.Text(c.Args[0]), replayText(result))
		return err
	})
}

// replay waits for a replay, and returns the counts of that one alone.
func replay(ctx context.Context, c fclient.Call, name string) (*protocol.IngestionReplay, error) {
	before, err := c.Client.DescribeIngestion(ctx, name)
	if err != nil {
		return nil, err
	}
	i, err := c.Client.ReplayIngestion(ctx, name)
	if err != nil {
		return nil, err
	}
	describe := func() (*protocol.Ingestion, error) { return c.Client.DescribeIngestion(ctx, name) }
	i, err = flightrpc.Await(ctx, i, describe, func(i *protocol.Ingestion) (bool, error) {
		isRunning := i.Replay != nil && i.Replay.Running
		if isRunning && i.State == protocol.IngestionFailing {
			return false, fmt.Errorf("the replay has not finished: %w", errStopped(i))
		}
		return !isRunning, nil
	})
	switch {
	case err != nil:
		return nil, err
	case i.Replay == nil:
		return nil, fmt.Errorf("ingestion %s has no topic yet, or was started again during the replay", name)
	case before.Replay != nil:
		i.Replay.Moved -= before.Replay.Moved
		i.Replay.Skipped -= before.Replay.Skipped
	}
	warnOfOtherRuns(ctx, c, i)
	return i.Replay, nil
}

// warnOfOtherRuns keeps a replay that had nothing to do from looking like an empty errors table.
func warnOfOtherRuns(ctx context.Context, c fclient.Call, i *protocol.Ingestion) {
	if i.ErrorsTable == "" { // a pattern has one for each topic
		return
	}
	rows, err := c.Client.Count(ctx, i.ErrorsTable, "")
	if err == nil && rows > i.Replay.Kept { // without the table, or the right to read it, there is nothing to say
		more := render.Plural(rows-i.Replay.Kept, "more row")
		cli.Warnf(c.Command, "%s has %s that this replay did not take: errors that came after it, those of another "+
			"ingestion, or older ones that 'resume --from' may have stored since", fclient.ShortName(i.ErrorsTable), more)
	}
}

// replayText takes nil too.
func replayText(r *protocol.IngestionReplay) string {
	switch {
	case r == nil:
		return ""
	case r.Running:
		return "running"
	}
	text := fmt.Sprintf("%d moved into the table, %d kept in the errors table", r.Moved, r.Kept)
	if r.Superseded > 0 {
		text += fmt.Sprintf(" (%d superseded by newer rows, %d unresolved)", r.Superseded, r.Kept-r.Superseded)
	}
	if r.Skipped > 0 {
		text += fmt.Sprintf(", %d skipped as they change no row", r.Skipped)
	}
	return text
}
