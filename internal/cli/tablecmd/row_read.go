package tablecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/jsoncolumns"
	"github.com/tidemark-io/tidemark/internal/format/tableexport"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// reading is one run of read.
type reading struct {
	*cobra.Command
	selection
	output  *outputFlags
	limit   int64
	json    bool
	decoder jsoncolumns.Decoder
}

// NewRead returns the command `tidemark read`.
func NewRead() *cobra.Command {
	c := &cobra.Command{
		Use:   "read TABLE",
		Short: "Print or export the rows of a table or topic",
		Long: `Print the rows of a table, bucket by bucket, or export them. A table with a primary key gives its current rows, and with
--changes its changelog, whose column _change is +I, -U, +U or -D.

--where keeps the rows for which a condition is true, as in SQL: = != < <= > >=, in, between, like, is null, and, or, not,
and now() - interval '1 hour'. Text goes in single quotes. The server skips what cannot match, and --explain shows how much.

With --follow, the formats table and jsonl show columns as they are added, renamed or widened. The others keep the columns of the
start. Either way, standard error says when rows of a new schema version arrive.

kafka.TOPIC reads a topic. With --json, the keys of its JSON values become columns with inferred types, and --columns can add
_key, _timestamp, _partition, _offset and _headers. kafka.TOPIC@typed has the columns of the topic's registered schema.

` + kclient.PlaceHelp + "\nOffsets count within each bucket, and the time of a table's row is when it was stored.",
		Example: `  tidemark read flights --limit 10
  tidemark read flights --where "month = 3 and carrier in ('UA', 'AA') and dep_delay > 60"
  tidemark read flights --columns carrier,dep_delay --format parquet > out.parquet
  tidemark read events --from -1h --follow --format jsonl
  tidemark read users --changes --follow
  tidemark read kafka.orders@typed --limit 10
  tidemark read kafka.orders --json --format csv`,
		Args: cli.Exactly("TABLE"),
	}
	server, flags := fclient.AddFlags(c), c.Flags()
	r := &reading{Command: c, output: addOutputFlags(c), buckets: fclient.AddBucketFlags(c)}
	from := flags.String("from", "start", "begin at this `PLACE`")
	until := flags.String("until", "end", "stop before this `PLACE`")
	flags.StringSliceVarP(&r.options.Columns, "columns", "c", nil, "only these columns, in this order")
	flags.StringVarP(&r.options.Filter, "where", "w", "", "only the rows that match this `FILTER`")
	flags.BoolVar(&r.options.Explain, "explain", false, "instead of the rows, print what was read and what was skipped")
	flags.Int64VarP(&r.limit, "limit", "n", 0, "stop after `N` rows")
	flags.BoolVarP(&r.options.Follow, "follow", "f", false, "wait for new rows until interrupted")
	flags.BoolVar(&r.options.Changes, "changes", false, "read the changelog of a table with a primary key")
	flags.BoolVar(&r.json, "json", false, "turn a topic's JSON values into typed columns")
	schema := flags.String("schema", "", "with --json, use these columns' types instead of inferring them")
	flags.BoolVar(&r.decoder.SkipInvalid, "skip-invalid", false, "with --json, skip and count records that do not fit")
	server.AddStaleReads(c)
	cli.NameValue(flags, "columns", "COLUMN,...")
	cli.NameValue(flags, "schema", "COLUMNS")
	c.ValidArgsFunction = server.CompleteTable
	c.RunE = func(c *cobra.Command, args []string) error {
		var fromErr, untilErr error
		r.from, fromErr = kclient.ParsePlace(c, "from", *from, time.Now())
		r.until, untilErr = kclient.ParsePlace(c, "until", *until, time.Now())
		if err := cmp.Or(fromErr, untilErr, r.output.check(c), r.check(args[0], *schema)); err != nil {
			return err
		}
		err := server.WithTable(c, args[0], r.run)
		if r.options.Follow && errors.Is(err, context.Canceled) {
			return nil
		}
		return err
	}
	return c
}

func (r *reading) check(name, schema string) error {
	switch database, _ := protocol.SplitName(name); {
	case r.limit < 0:
		return cli.Usagef(r.Command, "--limit cannot be negative; --from %d gives the last rows of each bucket", r.limit)
	case r.options.Follow && r.Flags().Changed("until"):
		return cli.Usagef(r.Command, "--follow and --until exclude each other")
	case r.options.Explain && (r.options.Follow || r.json):
		return cli.Usagef(r.Command, "--explain excludes --follow and --json")
	case r.Flags().Changed("where") && r.options.Filter == "":
		return cli.Usagef(r.Command, "--where needs a condition, such as \"month = 3\"")
	case r.json && database != protocol.KafkaDatabase:
		return cli.Usagef(r.Command, "--json decodes the values of kafka.TOPIC; for output as JSON, use --format jsonl")
	case !r.json && (schema != "" || r.decoder.SkipInvalid):
		return cli.Usagef(r.Command, "--schema and --skip-invalid need --json")
	case schema != "":
		declared, err := arrowtext.ParseSchema(schema)
		if err != nil {
			return cli.Usagef(r.Command, "--schema: %v", err)
		}
		r.decoder.Declared = declared.Fields()
	}
	return nil
}

func (r *reading) run(ctx context.Context, client *tableclient.Client, table *protocol.Table) error {
	r.client, r.table, r.output.Live = client, table, r.options.Follow
	if len(table.Options.PrimaryKey) > 0 && !r.options.Changes && (r.Flags().Changed("from") || r.Flags().Changed("until")) {
		return cli.Usagef(r.Command, "%s has a primary key, so --from and --until need --changes", table.Name)
	}
	if r.json {
		return r.runJSON(ctx)
	}
	r.options.Limit = r.limit
	r.options.FollowSchema = r.options.Follow && table.ID != 0 && r.output.showsNewColumns()
	wanted, key := r.options.Columns, table.Options.PrimaryKey
	change := slices.Index(wanted, protocol.ChangeColumn)
	arrange := change >= 0 && len(key) > 0 && (r.options.Changes || r.options.Follow)
	if arrange { // the server adds the column by itself, as the last one
		r.options.Columns = slices.Concat(wanted[:change], wanted[change+1:])
		if len(wanted) == 1 {
			r.options.Columns = key
		}
	}
	ranges, err := r.ranges(ctx, false)
	if err != nil {
		return err
	}
	rows, err := r.open(ctx, ranges)
	if err != nil {
		return err
	}
	defer rows.close()
	if r.options.Explain {
		return r.explain(rows)
	}
	if r.options.Follow {
		rows.onVersion = r.versionReporter()
	}
	if arrange {
		return r.printColumns(rows, wanted)
	}
	return r.print(rows.schema(), rows.each)
}

// printColumns prints some of the reader's columns, in the order of names.
func (r *reading) printColumns(rows *rangeReader, names []string) error {
	selected, err := arrowcast.Positional(rows.schema()).Select(names)
	if err != nil {
		return err
	}
	return r.print(selected.Schema, func(emit emitFunc) error {
		return rows.each(func(batch arrow.RecordBatch) (bool, error) {
			selected, err := arrowcast.Positional(batch.Schema()).Select(names) // a followed schema can change
			if err != nil {
				return false, err
			}
			columns := make([]arrow.Array, len(names))
			for i, at := range selected.Fields {
				columns[i] = batch.Column(int(at))
			}
			return emit(array.NewRecordBatch(selected.Schema, columns, batch.NumRows()))
		})
	})
}

// emitFunc takes the next batch of a read, and reports whether it wants more.
type emitFunc = func(arrow.RecordBatch) (more bool, err error)

func (r *reading) print(schema *arrow.Schema, each func(emitFunc) error) error {
	w, err := r.output.writer(r.Command, schema)
	if err != nil {
		return err
	}
	if r.options.FollowSchema {
		w = &changingWriter{Writer: w, schema: schema, open: func(schema *arrow.Schema) (tableexport.Writer, error) {
			return r.output.writer(r.Command, schema)
		}}
	}
	m := newMeter(r.ErrOrStderr())
	m.visible = m.visible && isFile(r.OutOrStdout()) // a pipe may end on the same terminal
	limited := r.Flags().Changed("limit")
	err = each(func(rows arrow.RecordBatch) (bool, error) {
		if limited && rows.NumRows() >= r.limit-m.rows {
			rows = rows.NewSlice(0, r.limit-m.rows)
			m.rows = r.limit
			return false, w.Write(rows)
		}
		m.add(rows.NumRows())
		return true, w.Write(rows)
	})
	m.erase()
	if r.options.Follow && r.Context().Err() != nil {
		err = nil
	}
	if err != nil && r.output.format == "parquet" { // without its footer, nobody takes the file for complete
		return err
	}
	if err = cmp.Or(err, w.Close()); err == nil && m.visible {
		r.PrintErrln("read", m)
	}
	return err
}

// recentRecords of each partition tell the types when only new records are followed.
const recentRecords = "-1000"

// runJSON reads the range twice: for the types, then for the rows.
func (r *reading) runJSON(ctx context.Context) error {
	if r.options.Filter != "" {
		if _, err := filter.Compile(r.options.Filter, r.table.Schema(), time.Now()); err != nil {
			return fmt.Errorf("%w; --where sees a record's columns, such as key and value, not the keys of its JSON", err)
		}
	}
	d := &r.decoder
	d.Columns, r.options.Columns = r.options.Columns, nil
	ranges, err := r.ranges(ctx, true)
	if err != nil {
		return err
	}
	past := r.selection
	past.options.Follow = false
	if err := r.observe(ctx, past, ranges, r.limit); err != nil {
		return err
	}
	if d.Objects == 0 {
		past.from, _ = kclient.ParsePlace(r.Command, "from", recentRecords, time.Now())
		past.until = kclient.Place{Kind: kclient.AtEnd}
		recent, err := past.ranges(ctx, true)
		if err != nil {
			return err
		}
		if err := r.observe(ctx, past, recent, 0); err != nil {
			return err
		}
	}
	if d.Objects == 0 && d.Declared == nil && r.options.Follow {
		if err := r.observe(ctx, r.selection, ranges, 1); err != nil {
			return err
		}
	}
	schema, err := d.Schema(r.table.Schema())
	if err != nil {
		return err
	}
	err = r.print(schema, func(emit emitFunc) error {
		return r.scan(ctx, ranges, func(records arrow.RecordBatch) (bool, error) { return d.Convert(records, emit) })
	})
	if d.Tombstones+d.Invalid > 0 {
		r.PrintErrf("skipped %s and %s\n", render.Plural(d.Tombstones, "tombstone"), render.Plural(d.Invalid, "invalid record"))
	}
	return err
}

// observe shows the decoder the ranges, or at least so many objects of them if enough is positive.
func (r *reading) observe(ctx context.Context, s selection, ranges []bucketRange, enough int64) error {
	return s.scan(ctx, ranges, func(records arrow.RecordBatch) (bool, error) {
		err := r.decoder.Observe(records)
		return enough == 0 || r.decoder.Objects < enough, err
	})
}
