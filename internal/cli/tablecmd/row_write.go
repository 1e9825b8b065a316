package tablecmd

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

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/table/textnumbers"
	"github.com/tidemark-io/tidemark/internal/format/tablefile"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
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
		Use:   "write TABLE [FILE|DIRECTORY...]",
		Short: "Write CSV, TSV, JSON, Parquet, Arrow or .xlsx files to a table",
		Long: `Write files, directories or standard input to a table. Files may be compressed with gzip, zstd, bzip2 or zip. Format, delimiter,
header line and the spelling of numbers and dates are detected; columns are matched by name, and folders such as region=north add
one. A table with a primary key updates the columns that the file has, and applies a column _change as 'read --changes' writes it.

Rows are durable when the command ends. The input is checked first, so a bad value stores nothing. Only a pipe that pauses, or lasts over a minute, is stored as it arrives.

` + SchemaHelp,
		Example: `  tidemark write flights flights.csv --create --null NA
  tidemark write prices prices.csv --create --schema 'zip string, price decimal(9, 2)'
  tidemark write users users.parquet --create --primary-key id
  tidemark write sales sales/ --create --partition-by region
  tidemark read users --changes --format arrow | tidemark write users_copy
  tail -f events.jsonl | tidemark write events`,
		Args: cli.AtLeastOne("TABLE"),
	}
	server, input := fclient.AddFlags(c), addInputFlags(c)
	w := &writing{Command: c, definition: AddDefinition(c, "with --create, use these columns' types instead of inferring them")}
	c.Flags().BoolVar(&w.create, "create", false, "create the table if it is missing, with types inferred from all rows")
	c.Flags().BoolVar(&w.dryRun, "dry-run", false, "check every row, but create and store nothing")
	c.Flags().BoolVar(&input.Patch, "patch", false, "with a primary key, a key that a JSON line lacks keeps its stored value")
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
			w.client, w.meter, w.epoch = client, newMeter(c.ErrOrStderr()), opts.Style.Epoch != 0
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
	definition             *Definition
	create, dryRun, delete bool
	client                 *tableclient.Client
	inputs                 inputs
	meter                  *meter
	epoch                  bool                // --epoch was given
	grow                   bool                // the input may add columns to the table
	earlier                []*arrow.Schema     // that the table has had during this run
	missing                bool                // the table is still to be created
	created                string              // its name, if this run has created it
	writer                 *tableclient.Writer // nil before the first row
	stored                 int64
	fromFiles              bool // no input can pause, as a pipe does
	uncertain              bool // rows were in flight when the connection failed
}

// prepare examines the files and returns the table, or the one to create.
func (w *writing) prepare(ctx context.Context, name string, paths []string, declared *arrow.Schema, opts tablefile.Options) (*protocol.Table, error) {
	if database, topic := protocol.SplitName(name); database == protocol.KafkaDatabase {
		return nil, fmt.Errorf("%s is read-only; write to the topic with 'tidemark produce %s'", name, topic)
	} else if len(paths) == 0 && slices.Contains(tablefile.Formats, formatName(topic)) && database != protocol.DefaultDatabase && fileExists(name) {
		return nil, cli.Usagef(w.Command, "the table comes before the file, as in 'tidemark write TABLE %s'", cmdline.Quote(name))
	}
	w.fromFiles = len(paths) > 0 && !slices.ContainsFunc(paths, mayPause)
	table, err := w.client.DescribeTableBriefly(ctx, name)
	switch {
	case err == nil:
		if err := w.definition.Check(table, declared); err != nil {
			return nil, err
		}
		if w.create {
			w.PrintErrf("%s exists; writing to it\n", render.Text(name))
		}
		opts.Declared = table.Schema().Fields()
		w.grow = table.Options.AddColumns && !opts.IgnoreExtra
		opts.Grow = w.grow
		return table, w.openInputs(table.Options, paths, opts)
	case status.Code(err) != codes.NotFound:
		return nil, err
	case !w.create:
		return nil, fmt.Errorf("%w (--create creates it)", err)
	case declared != nil:
		opts.Declared = declared.Fields()
	}
	opts.Infer = true
	if err := w.openInputs(w.definition.Options(), paths, opts); err != nil {
		return nil, err
	}
	schema, err := tablefile.Schema(w.inputs.files...)
	if err != nil {
		return nil, err
	}
	options, err := tablecatalog.ResolveOptions(w.definition.Options(), schema)
	if err != nil {
		return nil, err
	}
	if err := checkCompared(options, schema, declared); err != nil {
		return nil, err
	}
	w.missing = true
	table = &protocol.Table{Name: name, Options: options, Schemas: []protocol.Schema{{Schema: schema}}}
	if w.dryRun {
		return table, PrintSchema(w.OutOrStdout(), schema)
	}
	return table, nil
}

// checkCompared refuses a version, minimum or maximum that was inferred as text. declared may be nil.
func checkCompared(options protocol.Options, schema, declared *arrow.Schema) error {
	if name := textnumbers.UndeclaredInMergeRule(options, schema, declared); name != "" {
		return fmt.Errorf("column %q would be compared as text, in which 9 is greater than 10; give it a type, as with --schema '%[1]s int64' or '%[1]s string'", name)
	}
	return nil
}

func (w *writing) openInputs(table protocol.Options, paths []string, opts tablefile.Options) error {
	if opts.Patch && len(table.PrimaryKey) == 0 {
		return cli.Usagef(w.Command, "--patch needs a table with a primary key")
	}
	opts.Key = table.PrimaryKey
	return w.inputs.open(w.Command, paths, opts)
}

// checkFirstRows asks the server before the table is created, because dropping it afterwards could take the rows of another
// writer with it. A dry run needs no rights.
func (w *writing) checkFirstRows(ctx context.Context, planned *protocol.Table, rows arrow.RecordBatch) error {
	err := w.client.CheckRows(ctx, planned.Name, planned.Schema(), w.definition.Options(), rows)
	if status.Code(err) == codes.PermissionDenied && w.dryRun {
		return nil
	}
	return err
}

// createMissing is called only when there is a row to store, or no error is left to find, so that a refused input leaves no table.
func (w *writing) createMissing(ctx context.Context, planned *protocol.Table) error {
	if !w.missing || w.dryRun {
		return nil
	}
	w.missing = false
	table, err := w.definition.Create(ctx, w.client, planned.Name, planned.Schema())
	if status.Code(err) == codes.AlreadyExists { // by another writer
		if table, err = w.client.DescribeTableBriefly(ctx, planned.Name); err != nil {
			return err
		}
		declared, _ := w.definition.Schema(w.Command) // it was parsed before
		return w.definition.Check(table, declared)
	}
	if err != nil {
		return err
	}
	w.created = planned.Name
	w.meter.erase()
	w.Printf("created %s\n", render.Text(planned.Name))
	return PrintSchema(w.OutOrStdout(), table.Schema())
}

func mayPause(path string) bool {
	info, err := os.Stat(path)
	return err != nil || (!info.Mode().IsRegular() && !info.IsDir())
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// target returns the columns that a file is converted to, and the table's that it lacks.
func (w *writing) target(table *protocol.Table, file *tablefile.File) (*arrow.Schema, []string, error) {
	key, schema := table.Options.PrimaryKey, w.inputSchema(table)
	missing, err := file.Missing(schema)
	fields := schema.Fields()
	for i, f := range fields {
		unsent := slices.Contains(missing, f.Name) && (len(key) > 0 || arrowcast.ConstantOf(f) != nil)
		fields[i].Nullable = (f.Nullable || unsent) && !slices.Contains(key, f.Name)
	}
	return arrow.NewSchema(fields, nil), missing, err
}

// maxKeptBytes bounds the rows that wait in memory between their check and their write, instead of being read again.
const maxKeptBytes = 64 << 20

// checkFiles finds a bad value before anything is stored, so that the corrected files can be written again. It leaves out open pipes.
func (w *writing) checkFiles(table *protocol.Table) error {
	if w.dryRun {
		return nil
	}
	room := int64(maxKeptBytes)
	for _, file := range w.inputs.files {
		target, _, err := w.target(table, file)
		if err != nil {
			return err
		}
		kept, err := file.Check(target, room, func(rows arrow.RecordBatch) error {
			return cmp.Or(checkSums(table.Options, file.Present(rows)), arrowcast.CheckDeclared(rows))
		})
		if err != nil {
			return err
		}
		room -= kept
	}
	return nil
}

func (w *writing) writeAll(ctx context.Context, table *protocol.Table) (err error) {
	if _, err := w.addColumns(ctx, table, w.inputs.files...); err != nil {
		return err
	}
	noted := map[string]bool{"": true}
	for _, file := range w.inputs.files {
		_, missing, err := w.target(table, file)
		if err != nil {
			return err
		}
		given := slices.DeleteFunc(table.Schema().Fields(), func(f arrow.Field) bool { return slices.Contains(missing, f.Name) })
		if err := (arrowcast.Write{}).Check(arrow.NewSchema(given, nil), table.Schema()); err != nil {
			return err
		}
		missing = slices.DeleteFunc(missing, func(name string) bool {
			fields, _ := table.Schema().FieldsByName(name)
			return arrowcast.HasDefaults(fields...)
		})
		if text := strings.Join(missing, ", "); !noted[text] && len(table.Options.PrimaryKey) == 0 {
			noted[text] = true
			w.PrintErrf("columns that the input lacks are null: %s\n", render.Text(text))
		}
		w.meter.total += file.Rows()
	}
	if w.epoch && !slices.ContainsFunc(table.Schema().Fields(), mayHoldTime) {
		return cli.Usagef(w.Command, "--epoch needs a timestamp or date column; with --create, declare one as in --schema 'at timestamptz'")
	}
	if err := w.checkFiles(table); err != nil {
		return err
	}
	sending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(interruptGrace, cancel) })()
	for i := 0; i < len(w.inputs.files) && err == nil; i++ {
		err = w.writeGrowing(sending, table, w.inputs.files[i])
	}
	if w.writer != nil {
		return cmp.Or(w.closeWriter(), err)
	}
	if err != nil {
		return err
	}
	return w.createMissing(ctx, table)
}

func mayHoldTime(f arrow.Field) bool {
	found := false
	arrowtext.MapType(f.Type, func(t arrow.DataType) arrow.DataType {
		found = found || t.ID() == arrow.TIMESTAMP || t.ID() == arrow.DATE32 || t.ID() == arrow.DATE64
		return t
	})
	return found
}

func (w *writing) writeFile(ctx context.Context, table *protocol.Table, file *tablefile.File) error {
	target, _, err := w.target(table, file)
	if err != nil {
		return err
	}
	isPartial := len(table.Options.PrimaryKey) > 0 || arrowcast.HasDefaults(target.Fields()...)
	return file.Read(target, func(rows arrow.RecordBatch) error {
		if w.meter.rows == 0 && len(table.Buckets) == 0 && !w.delete {
			warnOfPartitionPerRow(w.Command, table.Options, rows)
		}
		if isPartial { // the other columns keep their values, or get their defaults
			rows = file.Present(rows)
		}
		if err := checkSums(table.Options, rows); err != nil {
			return err
		}
		if w.missing && w.meter.rows == 0 {
			if err := w.checkFirstRows(ctx, table, rows); err != nil {
				return err
			}
		}
		w.meter.add(rows.NumRows())
		if w.dryRun {
			return arrowcast.CheckDeclared(rows)
		}
		if err := w.openWriter(ctx, table); err != nil {
			return err
		}
		if err := w.writer.WritePatches(rows, file.Omitted()); err != nil || file.Rows() > 0 || rows.NumRows() >= trickleRows {
			return err
		}
		return w.writer.Flush()
	})
}

func (w *writing) openWriter(ctx context.Context, table *protocol.Table) (err error) {
	if w.writer != nil {
		return nil
	}
	if err := w.createMissing(ctx, table); err != nil {
		return err
	}
	w.writer, err = w.client.NewWriter(ctx, table.Name, tableclient.WriterOptions{Delete: w.delete, Gather: w.fromFiles})
	return err
}

func (w *writing) closeWriter() error {
	err := w.writer.Close()
	w.stored = w.writer.Acknowledged()
	w.uncertain = err != nil && !slices.Contains([]codes.Code{codes.InvalidArgument, codes.PermissionDenied, codes.NotFound, codes.Aborted}, status.Code(err))
	return err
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
	case err != nil && w.created != "" && w.stored == 0: // it is not dropped, because another writer may have found it
		return fmt.Errorf("%w\n0 rows stored; 'tidemark table drop %s' removes the new table", err, w.created)
	case err != nil:
		return fmt.Errorf("%w\n%s %s", err, render.Plural(w.stored, "row"), done)
	case w.dryRun:
		did = "checked"
	}
	_, err = fmt.Fprintln(w.OutOrStdout(), did, w.meter)
	return err
}
