package tablecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func newIngestList(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{Use: "list", Short: "List ingestions with their state and lag", Args: cli.NoArguments, Example: "  tidemark ingest list"}
	header := []string{"INGESTION", "TOPIC", "TABLE", "STATE", "LAG", "RECORDS", "ERRORS"}
	return asList(server, c, (*tableclient.Client).ListIngestions, header, func(i *protocol.Ingestion) []any {
		return []any{i.Name, cmp.Or(i.Topic, i.Topics), fclient.ShortName(i.Table), i.State, lagText(i), i.Records, i.Errors}
	})
}

func newIngestDescribe(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "describe NAME", Short: "Show an ingestion's settings, state, lag and errors", Args: cli.Exactly("NAME"),
		Example: "  tidemark ingest describe orders\n  tidemark ingest describe orders --wait --output json",
	}
	return asDescribe(server, c, addIngestWaitFlag(c), (*tableclient.Client).DescribeIngestion, catchUp, printIngestion)
}

func printIngestion(c fclient.Call, i *protocol.Ingestion) error {
	out := render.NewTable(c.OutOrStdout(), "ingestion", i.Name)
	out.RowIf("topic", i.Topic, i.Topics == "")
	out.RowIf("topics", i.Topics, i.Topics != "")
	out.RowIf("pending topics", strings.Join(i.Pending, ","), len(i.Pending) > 0)
	out.Row("table", fclient.ShortName(i.Table))
	out.Row("format", cmp.Or(i.Format, "auto"))
	out.RowIf("subject", i.Subject, i.Subject != "")
	out.RowIf("key-columns", strings.Join(i.KeyColumns, ","), len(i.KeyColumns) > 0)
	out.RowIf("include", strings.Join(i.Include, ","), len(i.Include) > 0)
	out.RowIf("exclude", strings.Join(i.Exclude, ","), len(i.Exclude) > 0)
	for _, column := range i.Columns {
		out.Row("column", column.Name+"="+column.Path)
	}
	out.RowIf("where", i.Where, i.Where != "")
	out.RowIf("soft-deletes", true, i.SoftDeletes)
	out.RowIf("skip-unmatched", true, i.SkipUnmatched)
	out.RowIf("shared-keys", true, i.SharedKeys)
	out.RowIf("ignore-extra", true, i.IgnoreExtra)
	out.RowIf("strict", true, i.Strict)
	out.RowIf("epoch", i.Epoch, i.Epoch != "")
	out.Row("on-error", i.OnError)
	out.RowIf("creator", i.Creator, i.Creator != "")
	out.RowIf("node", i.Node, i.Node >= 0)
	out.Row("state", i.State)
	out.RowIf("reason", i.Reason, i.Reason != "")
	out.RowIf("warning", i.Warning, i.Warning != "")
	out.Row("lag", lagText(i))
	out.Row("records", i.Records)
	out.RowIf("filtered", fmt.Sprintf("%d left out by --where", i.Filtered), i.Where != "" || i.Filtered > 0)
	out.RowIf("rest", fmt.Sprintf("%d with values in _rest%s", i.Rest, restPaths(i)), i.Rest > 0)
	for _, m := range i.Misfits {
		out.Row("misfits", fmt.Sprintf("%s did not fit the type of %q, which is null there", render.Plural(m.Values, "value"), m.Path))
		out.Row("  as text", m.Command)
	}
	out.RowIf("cut", fmt.Sprintf("%d with a time cut to microseconds; a column declared in ns keeps all digits", i.Cut), i.Cut > 0)
	out.RowIf("tombstones", fmt.Sprintf("%d skipped, as the table has no primary key", i.Tombstones), i.Tombstones > 0)
	out.RowIf("skipped", fmt.Sprintf("%d that were obsolete or had no object", i.Skipped), i.Skipped > 0)
	out.RowIf("unmatched", render.Plural(i.Unmatched, "delete")+" found no row", i.Unmatched > 0)
	out.RowIf("errors", i.Errors, i.Errors == 0 || i.Topics != "")
	out.RowIf("errors", fmt.Sprintf("%d so far, sent to %s", i.Errors, fclient.ShortName(i.ErrorsTable)), i.Errors > 0 && i.Topics == "")
	out.RowIf("replay", replayText(i.Replay), i.Replay != nil)
	out.RowIf("missed", fmt.Sprintf("%d, deleted from the topic before they were read", i.Missed), i.Missed > 0)
	out.RowIf("unresolved", fmt.Sprintf("%d that reads warn of; see 'ingest replay' and 'ingest accept'", i.Unresolved), i.Unresolved > 0)
	out.RowIf("last error", i.LastError, i.LastError != "")
	printMigrations(out, i.Migrations)
	out.Row()
	if i.Topics != "" {
		members := render.NewTable(c.OutOrStdout(), "INGESTION")
		for _, name := range i.Members {
			members.Row(name)
		}
		return cmp.Or(out.Flush(), members.Flush())
	}
	partitions := render.NewTable(c.OutOrStdout(), "PARTITION", "OFFSET", "END", "LAG")
	for _, p := range i.Partitions {
		if p.End < 0 {
			partitions.Row(p.Partition, p.Offset, "-", "-")
		} else {
			partitions.Row(p.Partition, p.Offset, p.End, max(p.End-p.Offset, 0))
		}
	}
	return cmp.Or(out.Flush(), partitions.Flush())
}

func restPaths(i *protocol.Ingestion) (text string) {
	separator := ", mostly at "
	for _, p := range i.RestPaths {
		text += fmt.Sprintf("%s%q (%d)", separator, p.Path, p.Values)
		separator = ", "
	}
	return text
}

// lagText marks a lag that leaves out a partition whose end is not known.
func lagText(i *protocol.Ingestion) string {
	if slices.ContainsFunc(i.Partitions, func(p protocol.IngestionPartition) bool { return p.End < 0 }) {
		return fmt.Sprint(i.Lag, "+")
	}
	return fmt.Sprint(i.Lag)
}

func addIngestWaitFlag(c *cobra.Command) *bool {
	return c.Flags().Bool("wait", false, "wait until the records that the topic has now are stored; fail if the ingestion pauses or is failing, or if every record was an error")
}

func errStopped(i *protocol.Ingestion) error {
	return fmt.Errorf("ingestion %s is %s", i.Name, strings.TrimSuffix(i.State+": "+i.Reason, ": "))
}

// catchUpMembers waits for the ingestions of a pattern's topics.
func catchUpMembers(ctx context.Context, c fclient.Call, pattern *protocol.Ingestion) (*protocol.Ingestion, error) {
	for _, name := range pattern.Members {
		if _, err := catchUp(ctx, c, name); err != nil {
			return nil, err
		}
	}
	return c.Client.DescribeIngestion(ctx, pattern.Name)
}

// checkStored fails if every record of an ingestion was an error, and no replay has stored one since.
func checkStored(i *protocol.Ingestion) error {
	if i.Errors == 0 || i.Records+i.Filtered > 0 || (i.Replay != nil && i.Replay.Moved+i.Replay.Skipped > 0) {
		return nil
	}
	return fmt.Errorf("ingestion %s has stored no row, and sent %s to %s; the last: %s",
		i.Name, render.Plural(i.Errors, "record"), fclient.ShortName(i.ErrorsTable), cmp.Or(i.LastError, "not shown"))
}

// catchUp waits until an ingestion has passed the ends that its partitions first report. If every record was an error, it returns
// the ingestion along with its error.
func catchUp(ctx context.Context, c fclient.Call, name string) (*protocol.Ingestion, error) {
	ends := map[int32]int64{}
	behind := func(p protocol.IngestionPartition) bool {
		end, known := ends[p.Partition]
		return !known || p.Offset < end
	}
	describe := func() (*protocol.Ingestion, error) { return c.Client.DescribeIngestion(ctx, name) }
	i, err := flightrpc.Await(ctx, nil, describe, func(i *protocol.Ingestion) (bool, error) {
		for _, p := range i.Partitions {
			if _, known := ends[p.Partition]; !known && p.End >= 0 {
				ends[p.Partition] = p.End
			}
		}
		switch {
		case i.State == protocol.IngestionEnded, i.Topics != "" && len(i.Pending) == 0, len(i.Partitions) > 0 && !slices.ContainsFunc(i.Partitions, behind):
			return true, nil
		case i.State != protocol.IngestionRunning:
			return false, errStopped(i)
		}
		return false, nil
	})
	switch {
	case err != nil:
		return nil, err
	case i.Topics != "":
		return catchUpMembers(ctx, c, i)
	}
	return i, checkStored(i)
}
