package tablecmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// lakeFlags holds the flags of a table's Iceberg copy.
type lakeFlags struct {
	on                      bool
	freshness, logRetention time.Duration
	history                 time.Duration
	staleReads              bool
	portableTypes           bool
	sortBy, bloomFilter     []string
}

func (l *lakeFlags) add(flags *pflag.FlagSet, more string) {
	flags.BoolVar(&l.on, "lake", false, "keep the table as an Iceberg table too"+more)
	cli.DurationVar(flags, &l.freshness, "lake-freshness", 0, "with --lake, commit new rows to Iceberg this often (default 1m)")
	cli.DurationVar(flags, &l.logRetention, "log-retention", 0, "with --lake, keep older rows only as Parquet (default 1d)")
	cli.DurationVar(flags, &l.history, "lake-history", 0, "with --lake, let engines read the table as of any hour this far back")
	flags.BoolVar(&l.staleReads, "lake-stale-reads", false, "with --lake, give engines the last commit instead of committing new rows first")
	flags.BoolVar(&l.portableTypes, "lake-portable-types", false, "with --lake, store times and maps' list keys as Spark and ClickHouse need")
	flags.StringSliceVar(&l.sortBy, "sort-by", nil, "with --lake, sort its files by these columns, or by 'none' (default the primary key)")
	flags.StringSliceVar(&l.bloomFilter, "bloom-filter", nil, "with --lake, give these columns Bloom filters in its files")
	cli.NameValue(flags, "sort-by", "COLUMN,...")
	cli.NameValue(flags, "bloom-filter", "COLUMN,...")
}

func (l *lakeFlags) define(o *protocol.Options) {
	o.Lake = l.on
	o.LakeFreshnessMs = l.freshness.Milliseconds()
	o.LogRetentionMs = l.logRetention.Milliseconds()
	o.LakeHistoryMs = l.history.Milliseconds()
	o.LakeStaleReads = l.staleReads
	o.LakePortableTypes = l.portableTypes
	o.SortBy = l.sortBy
	o.BloomFilter = l.bloomFilter
}

func (l *lakeFlags) alter(flags *pflag.FlagSet, change *protocol.Alteration) {
	if flags.Changed("lake") {
		change.Lake = &l.on
	}
	if flags.Changed("lake-freshness") {
		change.LakeFreshnessMs = new(l.freshness.Milliseconds())
	}
	if flags.Changed("lake-history") {
		change.LakeHistoryMs = new(l.history.Milliseconds())
	}
	if flags.Changed("lake-stale-reads") {
		change.LakeStaleReads = &l.staleReads
	}
	if flags.Changed("lake-portable-types") {
		change.LakePortableTypes = &l.portableTypes
	}
	if flags.Changed("sort-by") {
		change.SortBy = append([]string{}, l.sortBy...)
	}
	if flags.Changed("bloom-filter") {
		change.BloomFilter = append([]string{}, l.bloomFilter...)
	}
	if flags.Changed("log-retention") {
		change.LogRetentionMs = new(l.logRetention.Milliseconds())
	}
}

func lakeSettings(o protocol.Options) []setting {
	return []setting{
		{"lake", formatSwitch(o.Lake)}, {"lake-freshness", formatMs(o.LakeFreshnessMs)}, {"log-retention", formatMs(o.LogRetentionMs)},
		{"lake-history", formatMs(o.LakeHistoryMs)}, {"lake-stale-reads", formatSwitch(o.LakeStaleReads)},
		{"lake-portable-types", formatSwitch(o.LakePortableTypes)},
		{"sort-by", strings.Join(o.SortBy, ",")}, {"bloom-filter", strings.Join(o.BloomFilter, ",")},
	}
}

// formatSwitch returns "" for off.
func formatSwitch(on bool) string {
	if on {
		return "true"
	}
	return ""
}

// formatMs returns "" for 0.
func formatMs(ms int64) string {
	if ms == 0 {
		return ""
	}
	return units.FormatDuration(time.Duration(ms) * time.Millisecond)
}

// lakeOf returns the status of a table's lake. It returns nil if there is none, or with a warning if its owner does not answer.
func lakeOf(ctx context.Context, c fclient.Call, table *protocol.Table) *protocol.LakeStatus {
	if !table.Options.Lake {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	status, err := c.Client.DescribeLake(ctx, table.Name)
	if err != nil {
		_, _ = fmt.Fprintf(c.ErrOrStderr(), "warning: the state of the lake is unknown: %v\n", err)
		return nil
	}
	return &status
}

// lakeFacts returns the lines that describe a lake. Those without a value are left out.
func lakeFacts(s *protocol.LakeStatus) []setting {
	if s == nil {
		return nil
	}
	age := (time.Duration(s.LagMs) * time.Millisecond).Truncate(time.Second) + time.Second
	lag := "none"
	if s.LagRows != 0 {
		lag = "under " + units.FormatDuration(age)
	}
	if s.LagRows > 0 {
		lag = render.Plural(int(s.LagRows), "row") + ", " + lag
	}
	facts := []setting{
		{"lake lag", lag}, {"lake files", render.Count(s.Files)}, {"lake bytes", render.Size(s.Bytes)}, {"lake sorted", sortedShare(s)},
		{"lake metadata", s.MetadataLocation}, {"lake error", s.Error}, {"lake catalog error", s.CatalogError},
	}
	for _, note := range s.Notes {
		facts = append(facts, setting{"lake note", note})
	}
	return facts
}

// sortedShare rounds down, so that 100% means every row. It returns "" for a lake without a sort order or rows.
func sortedShare(s *protocol.LakeStatus) string {
	if len(s.SortedBy) == 0 || s.Rows == 0 {
		return ""
	}
	return fmt.Sprintf("%d%% of rows, by %s", 100*s.SortedRows/s.Rows, strings.Join(s.SortedBy, ","))
}

// printLakeNotes says which columns of a table Iceberg readers see differently. 'table describe' repeats it.
func printLakeNotes(ctx context.Context, c *cobra.Command, client *tableclient.Client, table *protocol.Table) {
	if status := lakeOf(ctx, fclient.Call{Command: c, Client: client}, table); status != nil {
		for _, note := range status.Notes {
			c.PrintErrf("note: %s\n", render.Text(note))
		}
	}
}

func newSync(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "sync TABLE", Short: "Commit all rows so far to the table's Iceberg copy", Args: cli.Exactly("TABLE"),
		Long:    "Return once Iceberg readers see every row that was written before. The table needs --lake, which otherwise commits every\n--lake-freshness.",
		Example: "  tidemark table sync flights",
	}
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		status, err := c.Client.SyncTable(ctx, c.Args[0])
		if err != nil {
			return err
		}
		if c.AsJSON {
			return render.WriteJSON(c.OutOrStdout(), status)
		}
		if status.Error != "" { // of work that new rows do not wait for
			c.PrintErrf("warning: %s\n", render.Lines(status.Error))
		}
		_, err = fmt.Fprintf(c.OutOrStdout(), "synced %s: %s, %s\n", render.Text(c.Args[0]), render.Plural(int(status.Files), "file"), render.Size(status.Bytes))
		return err
	})
}
