package tablecmd

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func newRebuild(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:   "rebuild TABLE",
		Short: "Change a table's key, buckets, partitions or column types, or leave rows out, while it is in use",
		Long: `Build a new table from the rows of the old one, and swap it in. Readers, writers and ingestions go on meanwhile. Values move from
the column _rest to the columns that fit them. The rebuild stops, and leaves the table as it was, if a value would change or two rows
would merge. The command waits; if it is interrupted, the server goes on.

Columns change in the order drop, rename, type, add, and the other flags use their new names. Only --where is about the table as it is
now, as in 'tidemark read'. What no flag names stays as it is; --partition-by '' and --bucket-key '' remove these settings.

` + SchemaHelp,
		Example: `  tidemark table rebuild shop.orders --buckets 16 --type id=int64 --rename cust=customer --dry-run
  tidemark table rebuild shop.orders --primary-key region,id --partition-by region
  tidemark table rebuild clicks --where 'person != 7 or person is null'
  tidemark table rebuild signups --primary-key email --keep last --keep-by updated_at
  tidemark table rebuild shop.orders --status`,
		Args: cli.Exactly("TABLE"),
	}
	rebuild := AddRebuildFlags(c)
	var shape protocol.Reshape
	flags := c.Flags()
	add := flags.StringArray("add", nil, "add columns, which get the values that _rest has for them")
	flags.Int32Var(&shape.Buckets, "buckets", 0, "spread the rows over `N` logs")
	flags.StringSliceVar(&shape.BucketKey, "bucket-key", nil, "rows that agree in these columns share a bucket")
	flags.StringSliceVar(&shape.PartitionBy, "partition-by", nil, "keep separate buckets for each value of these columns, or each hour(COLUMN), day(COLUMN) or month(COLUMN)")
	flags.StringSliceVar(&shape.PrimaryKey, "primary-key", nil, "keep one row for each value of these columns")
	flags.StringVar(&shape.Where, "where", "", "keep only the rows that match this `CONDITION`")
	flags.StringVar(&shape.KeepBy, "keep-by", "", "order the rows for --keep by this `COLUMN`, which is by default the version column")
	for flag, value := range map[string]string{"add": "COLUMNS", "bucket-key": "COLUMN,...", "partition-by": "COLUMN,...", "primary-key": "COLUMN,..."} {
		cli.NameValue(flags, flag, value)
	}
	var request protocol.RebuildTable
	c.PreRunE = func(c *cobra.Command, args []string) (err error) {
		if flags.Changed("buckets") && shape.Buckets < 1 {
			return cli.Usagef(c, "--buckets: a table has at least one")
		}
		if flags.Changed("where") && shape.Where == "" {
			return cli.Usagef(c, "--where: the condition is empty")
		}
		if shape.Add.Schema, err = parseColumns(c, "add", strings.Join(*add, ",")); err != nil {
			return err
		}
		warnOfPartitionPerKey(c, shape.PartitionBy, shape.PrimaryKey)
		request, err = rebuild.Request(c, args[0], shape)
		return err
	}
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		return rebuild.Run(ctx, RebuildCall{
			Command: c.Command, Client: c.Client, AsJSON: c.AsJSON, Table: c.Args[0],
			Check: func() (*protocol.RebuildCheck, error) { return c.Client.CheckRebuild(ctx, request) },
			Start: func() (*protocol.Rebuild, error) { return c.Client.RebuildTable(ctx, request) },
		})
	})
}

// RebuildFlags are those that the rebuilds of tables and of ingestions share.
type RebuildFlags struct {
	drop    []string
	rename  map[string]string
	types   []string
	keep    string
	keepOld time.Duration

	dryRun, noWait, status, cancel bool
}

// AddRebuildFlags adds them to a command.
func AddRebuildFlags(c *cobra.Command) *RebuildFlags {
	r := &RebuildFlags{}
	flags := c.Flags()
	flags.StringSliceVar(&r.drop, "drop", nil, "leave columns out")
	flags.StringToStringVar(&r.rename, "rename", nil, "rename a column; if the new name exists, the two become one")
	flags.Lookup("rename").DefValue = ""
	flags.StringArrayVar(&r.types, "type", nil, "give a column another type; may be repeated")
	flags.StringVar(&r.keep, "keep", "", "of rows with the same new primary key, keep the one that was stored first or last, or has the lowest or highest old key")
	cli.DurationVar(flags, &r.keepOld, "keep-old", 24*time.Hour, "how long the old table can be read after the swap")
	flags.BoolVar(&r.dryRun, "dry-run", false, "change nothing; say whether the rebuild would stop, and how much space it needs")
	flags.BoolVar(&r.noWait, "no-wait", false, "return once the rebuild has begun")
	flags.BoolVar(&r.status, "status", false, "show the latest rebuild instead of starting one")
	flags.BoolVar(&r.cancel, "cancel", false, "end the running rebuild, and leave the table as it was")
	for flag, value := range map[string]string{"drop": "COLUMN,...", "keep": "first|last", "rename": "OLD=NEW", "type": "COLUMN=TYPE"} {
		cli.NameValue(flags, flag, value)
	}
	return r
}

// Request checks the flags, and adds theirs to the changes of a shape.
func (r *RebuildFlags) Request(c *cobra.Command, name string, shape protocol.Reshape) (request protocol.RebuildTable, err error) {
	var given []string
	c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && f.Name != "output" {
			given = append(given, "--"+f.Name)
		}
	})
	if (r.status || r.cancel) && len(given) > 1 {
		return request, cli.Usagef(c, "%s do not go together", strings.Join(given, " and "))
	}
	if err := cli.Exclusive(c, "dry-run", "no-wait"); err != nil {
		return request, err
	}
	if r.keepOld <= 0 {
		return request, cli.Usagef(c, "--keep-old is at least 5m; 'tidemark table drop' removes the old table sooner")
	}
	if c.Flags().Changed("keep") && r.keep != protocol.KeepFirst && r.keep != protocol.KeepLast {
		return request, cli.Usagef(c, "--keep is first or last, not %q", r.keep)
	}
	columns := make([]string, len(r.types))
	for i, text := range r.types {
		at := strings.Index(text, "=")
		if at < 0 {
			return request, cli.Usagef(c, "--type takes COLUMN=TYPE, such as id=int64, not %q", text)
		}
		columns[i] = text
		if !strings.HasPrefix(text, `"`) {
			columns[i] = strconv.Quote(text[:at]) + text[at:]
		}
	}
	shape.Drop = r.drop
	shape.Rename = r.rename
	shape.Keep = r.keep
	shape.Types.Schema, err = parseColumns(c, "type", strings.Join(columns, ","))
	return protocol.RebuildTable{Name: name, Reshape: shape, KeepOldMs: max(r.keepOld.Milliseconds(), 1)}, err
}

// RebuildCall is one run of a command that rebuilds a table.
type RebuildCall struct {
	Command *cobra.Command
	Client  *tableclient.Client
	AsJSON  bool
	Table   string
	Check   func() (*protocol.RebuildCheck, error)
	Start   func() (*protocol.Rebuild, error)
}

// Run does what the flags ask for, and prints the result. A rebuild that has stopped, or would, is an error unless it was cancelled here.
func (r *RebuildFlags) Run(ctx context.Context, c RebuildCall) error {
	var state *protocol.Rebuild
	var err error
	switch {
	case r.dryRun:
		check, err := c.Check()
		if err != nil {
			return err
		}
		return c.printCheck(check)
	case r.status:
		state, err = c.Client.DescribeRebuild(ctx, c.Table)
	case r.cancel:
		state, err = c.Client.CancelRebuild(ctx, c.Table)
	default:
		state, err = c.Start()
		if err == nil && !r.noWait {
			state, err = c.await(ctx, state)
		}
	}
	if err != nil {
		return err
	}
	if err := c.printState(state); err != nil || r.cancel || state.State != protocol.RebuildStopped {
		return err
	}
	return errUnchanged(state.Name)
}
