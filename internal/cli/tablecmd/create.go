package tablecmd

import (
	"context"
	"fmt"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// SchemaHelp describes the value of --schema.
const SchemaHelp = `COLUMNS is a list such as 'id int64 not null, "unit price" decimal(9, 2), tags list<string>'. The types are bool, int8 to
int64, uint8 to uint64, float32, float64, decimal(P, S), string, binary, date, time, timestamp, timestamp(ms, UTC), duration,
list<T>, map<K, V> and struct<COLUMNS>.`

const addColumnsDoc = "let writes add the columns and struct fields that the table lacks"

const bytePlanesDoc = "let the commands and the Go client write byte planes instead of packed columns, which usually takes more CPU"

// Definition holds the flags that define a new table.
type Definition struct {
	// Flags are the flags of the command that belong to the definition.
	Flags           *pflag.FlagSet
	command         *cobra.Command
	schema          string
	options         protocol.Options
	retention       time.Duration
	deleteRetention time.Duration
	rowTTL          rowTTLFlags
	lake            lakeFlags
}

// AddDefinition adds the flags that define a new table.
func AddDefinition(c *cobra.Command, schemaDoc string) *Definition {
	d := &Definition{Flags: pflag.NewFlagSet("", pflag.ContinueOnError), command: c}
	flags, o := d.Flags, &d.options
	flags.StringVar(&d.schema, "schema", "", schemaDoc)
	flags.Int32Var(&o.Buckets, "buckets", 1, "spread the rows over `N` logs; order is kept within each")
	flags.StringSliceVar(&o.BucketKey, "bucket-key", nil, "rows that agree in these columns share a bucket")
	flags.StringSliceVar(&o.PartitionBy, "partition-by", nil, "keep separate buckets for each value of these columns, or each hour(COLUMN), day(COLUMN) or month(COLUMN)")
	flags.StringSliceVar(&o.PrimaryKey, "primary-key", nil, "keep one row for each value of these columns")
	flags.StringVar(&o.Merge, "merge", "", "which row of a primary key is kept (default last)")
	flags.StringVar(&o.VersionColumn, "version-column", "", "keep the row of a primary key that is highest in this `COLUMN`")
	flags.BoolVar(&o.VersionedDeletes, "versioned-deletes", false, "deletes respect --version-column, and late rows that are not newer stay deleted")
	cli.DurationVar(flags, &d.deleteRetention, "delete-retention", 0, "how long --versioned-deletes remembers a delete (default 7d)")
	flags.StringToStringVar(&o.Aggregates, "aggregate", nil, "combine a column of the rows of a primary key")
	flags.Lookup("aggregate").DefValue = ""
	flags.BoolVar(&o.AddColumns, "add-columns", false, addColumnsDoc)
	addStorageFlags(flags, &d.retention, &o.RetentionBytes, &o.Compression)
	d.rowTTL.add(flags)
	flags.BoolVar(&o.BytePlanes, "byte-planes", false, bytePlanesDoc)
	d.lake.add(flags, "")
	for flag, value := range map[string]string{
		"schema": "COLUMNS", "bucket-key": "COLUMN,...", "partition-by": "COLUMN,...", "primary-key": "COLUMN,...",
		"merge": "last|first", "aggregate": "COLUMN=sum|min|max",
	} {
		cli.NameValue(flags, flag, value)
	}
	c.Flags().AddFlagSet(flags)
	return d
}

func addStorageFlags(flags *pflag.FlagSet, age *time.Duration, bytes *int64, compression *string) {
	cli.DurationVar(flags, age, "retention", 0, "delete a log's rows that are older; with a primary key, only the changelog's (see --row-ttl); 0 keeps them")
	cli.SizeVar(flags, bytes, "retention-bytes", 0, "delete the oldest rows of a bucket that is larger; with a primary key, only the changelog's (see --row-ttl); 0 keeps them")
	flags.StringVar(compression, "compression", "", "how rows are stored and sent (by default as their writer or the server compresses them)")
	cli.NameValue(flags, "compression", "none|lz4|zstd")
}

func parseColumns(c *cobra.Command, flag, text string) (*arrow.Schema, error) {
	if text == "" {
		return nil, nil
	}
	schema, err := arrowtext.ParseSchema(text)
	if err != nil {
		return nil, cli.Usagef(c, "--%s: %v", flag, err)
	}
	return schema, nil
}

// Schema returns the columns of --schema, or nil.
func (d *Definition) Schema(c *cobra.Command) (*arrow.Schema, error) {
	return parseColumns(c, "schema", d.schema)
}

// Options returns the settings that the flags give.
func (d *Definition) Options() protocol.Options {
	o := d.options
	o.RetentionMs = d.retention.Milliseconds()
	o.DeleteRetentionMs = d.deleteRetention.Milliseconds()
	d.rowTTL.define(&o)
	d.lake.define(&o)
	return o
}

// Create creates the table, and its database if that is missing.
func (d *Definition) Create(ctx context.Context, client *tableclient.Client, name string, schema *arrow.Schema) (*protocol.Table, error) {
	table, err := d.create(ctx, client, name, schema)
	if err == nil {
		printLakeNotes(ctx, d.command, client, table)
	}
	return table, err
}

func (d *Definition) create(ctx context.Context, client *tableclient.Client, name string, schema *arrow.Schema) (*protocol.Table, error) {
	table, err := client.CreateTable(ctx, name, schema, d.Options())
	if status.Code(err) != codes.NotFound {
		return table, err
	}
	database, _ := protocol.SplitName(name)
	if err := client.CreateDatabase(ctx, database); err != nil && status.Code(err) != codes.AlreadyExists {
		return nil, err
	}
	return client.CreateTable(ctx, name, schema, d.Options())
}

// Check refuses an existing table that contradicts a flag, since the flag would have no effect.
func (d *Definition) Check(table *protocol.Table, schema *arrow.Schema) error {
	have := settings(table.Options)
	for i, want := range settings(d.Options()) {
		if d.Flags.Changed(want.flag) && want != have[i] {
			return fmt.Errorf("%s exists with --%s %q, not %q", table.Name, want.flag, have[i].value, want.value)
		}
	}
	for i := 0; schema != nil && i < schema.NumFields(); i++ {
		want := schema.Field(i)
		if have, ok := table.Schema().FieldsByName(want.Name); !ok || arrowtext.FormatType(have[0].Type) != arrowtext.FormatType(want.Type) {
			return fmt.Errorf("%s exists without the column %s that --schema names", table.Name, arrowtext.FormatFields([]arrow.Field{want}))
		}
	}
	return nil
}

func newCreate(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:   "create TABLE --schema COLUMNS",
		Short: "Create a table",
		Long:  "Create a table, and its database if necessary. 'tidemark write --create' takes the columns from a file instead.\n\n" + SchemaHelp,
		Example: `  tidemark table create trips --schema 'id int64, city string, fare float64' --buckets 4 --bucket-key id --retention 30d
  tidemark table create shop.totals --schema 'item string, sold int64' --primary-key item --aggregate sold=sum
  tidemark table create sessions --schema 'id string, seen timestamp' --primary-key id --row-ttl 7d --row-ttl-column seen`,
		Args: cli.Exactly("TABLE"),
	}
	definition := AddDefinition(c, "the table's columns")
	ifNotExists := c.Flags().Bool("if-not-exists", false, "succeed if the table exists")
	var schema *arrow.Schema
	c.PreRunE = func(c *cobra.Command, _ []string) (err error) {
		if schema, err = definition.Schema(c); schema == nil && err == nil {
			return cli.Usagef(c, "name the columns with --schema, or let 'tidemark write --create' infer them from a file")
		}
		return err
	}
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		warnOfPartitionPerKey(c.Command, definition.options.PartitionBy, definition.options.PrimaryKey)
		done := fclient.Action("created", c.Args[0])
		if _, err := definition.Create(ctx, c.Client, c.Args[0], schema); status.Code(err) == codes.AlreadyExists && *ifNotExists {
			done = fclient.Action("kept", c.Args[0])
		} else if err != nil {
			return err
		}
		return cli.ReportActions(c.Command, []cli.Action{done}, c.AsJSON)
	})
}
