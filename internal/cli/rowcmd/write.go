package rowcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/arrow/tablefile"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/cli/tablecmd"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// interruptGrace is how long rows in flight may take after an interrupt, so that the count of stored rows is exact.
const interruptGrace = 10 * time.Second

// A stream that delivers fewer than trickleRows rows may pause for long, so its batch is flushed: a writer retries and reports
// failures only while it is called.
const trickleRows = 1000

// NewWrite returns the command `tidemark write`.
func NewWrite() *cobra.Command {
	c := &cobra.Command{
		Use:   "write TABLE [FILE...]",
		Short: "Write CSV, TSV, JSON, Parquet or Arrow files to a table",
		Long: `Write files, or standard input, to a table. They may be compressed with gzip, zstd, bzip2 or zip. Format, delimiter, header line
and the spelling of numbers and dates are detected; columns are matched by name. A table with a primary key updates the columns
that the file has.

Rows are durable when the command ends. At a bad row it stops and says how many rows were stored; --dry-run finds it beforehand.

` + tablecmd.SchemaHelp,
		Example: `  tidemark write flights flights.csv --create --null NA
  tidemark write prices prices.csv --create --schema 'zip string, price decimal(9, 2)'
  tidemark write users users.parquet --create --primary-key id
  tail -f events.jsonl | tidemark write events`,
		Args: cli.AtLeastOne("TABLE"),
	}
	server, input := fclient.AddFlags(c), addInputFlags(c)
	w := &writing{Command: c, definition: tablecmd.AddDefinition(c, "with --create, use these columns' types instead of inferring them")}
	c.Flags().BoolVar(&w.create, "create", false, "create the table if it is missing, with types inferred from all rows")
	c.Flags().BoolVar(&w.dryRun, "dry-run", false, "check every row, but create and store nothing")
	c.ValidArgsFunction = server.CompleteTable
	c.RunE = func(c *cobra.Command, args []string) error {
		opts, err := input.options(c)
		w.definition.Flags.VisitAll(func(f *pflag.Flag) {
			if f.Changed && !w.create {
				err = cli.Usagef(c, "--%s describes a new table and needs --create", f.Name)
			}
		})
		declared, schemaErr := w.definition.Schema(c)
		if err := cmp.Or(err, schemaErr); err != nil {
			return err
		}
		return server.With(c, func(ctx context.Context, client *tableclient.Client) error {
			w.client, w.meter = client, newMeter(c.ErrOrStderr())
			defer w.inputs.close()
			table, err := w.prepare(ctx, args[0], args[1:], declared, opts)
			if err == nil {
				err = w.writeAll(ctx, table)
			}
			return w.report(err, "wrote", "stored")
		})
	}
	return c
}

// writing is one run of write, or of delete with files.
type writing struct {
	*cobra.Command
	definition             *tablecmd.Definition
	create, dryRun, delete bool
	client                 *tableclient.Client
	inputs                 inputs
	meter                  *meter
	stored                 int64
	uncertain              bool // rows were in flight when the connection failed
}

// prepare examines the files and finds or creates the table.
func (w *writing) prepare(ctx context.Context, name string, paths []string, declared *arrow.Schema, opts tablefile.Options) (*protocol.Table, error) {
	if database, topic := protocol.SplitName(name); database == protocol.KafkaDatabase {
		return nil, fmt.Errorf("%s is read-only; write to the topic with 'tidemark produce %s'", name, topic)
	} else if len(paths) == 0 && slices.Contains(tablefile.Formats, formatName(topic)) && database != protocol.DefaultDatabase && fileExists(name) {
		return nil, cli.Usagef(w.Command, "the table comes before the file, as in 'tidemark write TABLE %s'", name)
	}
	table, err := w.client.DescribeTable(ctx, name)
	switch {
	case err == nil:
		if err := w.definition.Check(table, declared); err != nil {
			return nil, err
		}
		if w.create {
			w.PrintErrf("%s exists; writing to it\n", render.Text(name))
		}
		opts.Declared = table.Schema().Fields()
		return table, w.inputs.open(w.Command, paths, opts)
	case status.Code(err) != codes.NotFound:
		return nil, err
	case !w.create:
		return nil, fmt.Errorf("%w (--create creates it)", err)
	case declared != nil:
		opts.Declared = declared.Fields()
	}
	opts.Infer = true
	if err := w.inputs.open(w.Command, paths, opts); err != nil {
		return nil, err
	}
	schema, err := tablefile.Schema(w.inputs.files...)
	if err != nil {
		return nil, err
	}
	if w.dryRun {
		table = &protocol.Table{Name: name, Options: w.definition.Options(), Schemas: []protocol.Schema{{Schema: schema}}}
		return table, tablecmd.PrintSchema(w.OutOrStdout(), schema)
	}
	if table, err = w.definition.Create(ctx, w.client, name, schema); status.Code(err) == codes.AlreadyExists { // by another writer
		if table, err = w.client.DescribeTable(ctx, name); err == nil {
			return table, w.definition.Check(table, declared)
		}
	}
	if err != nil {
		return nil, err
	}
	w.Printf("created %s\n", render.Text(name))
	return table, tablecmd.PrintSchema(w.OutOrStdout(), table.Schema())
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// target returns the columns that a file is converted to.
func (w *writing) target(table *protocol.Table, file *tablefile.File) (*arrow.Schema, error) {
	key := table.Options.PrimaryKey
	missing, err := file.Missing(table.Schema())
	if len(missing) > 0 && len(key) == 0 {
		w.PrintErrf("columns that the input lacks are null: %s\n", render.Text(strings.Join(missing, ", ")))
	}
	var fields []arrow.Field
	for _, f := range table.Schema().Fields() {
		inKey, unsent := slices.Contains(key, f.Name), len(key) > 0 && slices.Contains(missing, f.Name)
		if f.Nullable = (f.Nullable || unsent) && !inKey; inKey || !w.delete {
			fields = append(fields, f)
		}
	}
	return arrow.NewSchema(fields, nil), err
}

func (w *writing) writeAll(ctx context.Context, table *protocol.Table) (err error) {
	targets := make([]*arrow.Schema, len(w.inputs.files))
	for i, file := range w.inputs.files {
		if targets[i], err = w.target(table, file); err != nil {
			return err
		}
		w.meter.total += file.Rows()
	}
	sending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(interruptGrace, cancel) })()
	for i, file := range w.inputs.files {
		if err := w.writeFile(sending, table, file, targets[i]); err != nil {
			return err
		}
	}
	return nil
}

func (w *writing) writeFile(ctx context.Context, table *protocol.Table, file *tablefile.File, target *arrow.Schema) error {
	if w.dryRun {
		return file.Read(target, func(rows arrow.RecordBatch) error { w.meter.add(rows.NumRows()); return nil })
	}
	writer, err := w.client.NewWriter(ctx, table.Name, tableclient.WriterOptions{Delete: w.delete})
	if err != nil {
		return err
	}
	err = file.Read(target, func(rows arrow.RecordBatch) error {
		w.meter.add(rows.NumRows())
		if len(table.Options.PrimaryKey) > 0 { // the other columns keep their values
			rows = file.Present(rows)
		}
		if err := writer.Write(rows); err != nil || file.Rows() > 0 || rows.NumRows() >= trickleRows {
			return err
		}
		return writer.Flush()
	})
	closeErr := writer.Close()
	w.stored += writer.Acknowledged()
	w.uncertain = closeErr != nil && !slices.Contains([]codes.Code{codes.InvalidArgument, codes.PermissionDenied, codes.NotFound, codes.Aborted}, status.Code(closeErr))
	return cmp.Or(closeErr, err)
}

func (w *writing) report(err error, did, done string) error {
	w.meter.erase()
	if err != nil && w.Context().Err() != nil {
		err = errors.New("interrupted")
	}
	switch {
	case cli.IsUsage(err):
		return err
	case err != nil && w.uncertain:
		return fmt.Errorf("%w\n%s %s, and up to %s more that were not acknowledged", err, render.Plural(w.stored, "row"), done, render.Count(w.meter.rows-w.stored))
	case err != nil:
		return fmt.Errorf("%w\n%s %s", err, render.Plural(w.stored, "row"), done)
	case w.dryRun:
		did = "checked"
	}
	_, err = fmt.Fprintln(w.OutOrStdout(), did, w.meter)
	return err
}
