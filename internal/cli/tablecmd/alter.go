package tablecmd

import (
	"context"
	"reflect"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func newAlter(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:   "alter TABLE",
		Short: "Add, drop, rename or widen columns, or change settings",
		Long: `Change a table. No row is rewritten: older rows are converted when they are read, with null in added columns. Column changes
apply in the order drop, rename, widen, add. --drop, --rename and --widen also take the field of a struct, as in address.city.

--widen takes any type that holds all values of the old one, also a struct with more fields. A column that is 'not null' stays so
when its type changes; to let it take nulls, give its present type without 'not null'. For other types, keys, buckets
and partitions, see 'tidemark table rebuild'.

` + SchemaHelp,
		Example: `  tidemark table alter trips --add 'tip float64' --rename city=town
  tidemark table alter trips --widen 'riders int64' --retention 90d
  tidemark table alter trips --widen 'stop struct<name string, zone int32>'`,
		Args: cli.Exactly("TABLE"),
	}
	var change protocol.Alteration
	var age time.Duration
	var bytes int64
	var compression string
	flags := c.Flags()
	add := flags.StringArray("add", nil, "add columns")
	widen := flags.StringArray("widen", nil, "give columns wider types, or make them nullable")
	flags.StringSliceVar(&change.Drop, "drop", nil, "drop columns and their values")
	flags.StringToStringVar(&change.Rename, "rename", nil, "rename a column")
	flags.Lookup("rename").DefValue = ""
	flags.Int32Var(&change.Buckets, "buckets", 0, "raise the number of buckets to `N`, if the table has no bucket key")
	addColumns := flags.Bool("add-columns", false, addColumnsDoc+"; --add-columns=false ends that")
	addStorageFlags(flags, &age, &bytes, &compression)
	var rowTTL rowTTLFlags
	rowTTL.add(flags)
	bytePlanes := flags.Bool("byte-planes", false, bytePlanesDoc+"; --byte-planes=false ends that")
	var lake lakeFlags
	lake.add(flags, "; --lake=false ends that")
	for flag, value := range map[string]string{"add": "COLUMNS", "widen": "COLUMNS", "drop": "COLUMN,...", "rename": "OLD=NEW"} {
		cli.NameValue(flags, flag, value)
	}
	c.PreRunE = func(c *cobra.Command, _ []string) (err error) {
		if change.Add.Schema, err = parseColumns(c, "add", strings.Join(*add, ",")); err != nil {
			return err
		}
		if change.Widen.Schema, err = parseColumns(c, "widen", strings.Join(*widen, ",")); err != nil {
			return err
		}
		if flags.Changed("retention") {
			change.RetentionMs = new(age.Milliseconds())
		}
		if flags.Changed("retention-bytes") {
			change.RetentionBytes = &bytes
		}
		if flags.Changed("compression") {
			change.Compression = &compression
		}
		if flags.Changed("byte-planes") {
			change.BytePlanes = bytePlanes
		}
		if flags.Changed("add-columns") {
			change.AddColumns = addColumns
		}
		rowTTL.alter(flags, &change)
		lake.alter(flags, &change)
		if reflect.ValueOf(change).IsZero() {
			return cli.Usagef(c, "nothing to change; give --add, --drop, --rename, --widen or a setting")
		}
		return nil
	}
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		table, err := c.Client.AlterTable(ctx, c.Args[0], change)
		if err != nil {
			return err
		}
		if change.Add.Schema != nil {
			for _, f := range change.Add.Fields() {
				if parent, _, dotted := strings.Cut(f.Name, "."); dotted && isNested(table.Schema(), parent) {
					c.PrintErrf("%q is a new column, not a field of %q; to add a field, drop it and --widen %[2]q with the whole new type\n", f.Name, parent)
				}
			}
		}
		printLakeNotes(ctx, c.Command, c.Client, table)
		return printTable(c, table, nil, nil)
	})
}

func isNested(schema *arrow.Schema, column string) bool {
	fields, found := schema.FieldsByName(column)
	return found && arrow.IsNested(fields[0].Type.ID())
}
