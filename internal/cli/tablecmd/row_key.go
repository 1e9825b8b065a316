package tablecmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func needKey(table *protocol.Table) error {
	if len(table.Options.PrimaryKey) == 0 {
		return fmt.Errorf("%s has no primary key; see 'tidemark read' and 'tidemark table trim', or create a table with --primary-key", table.Name)
	}
	return nil
}

// parseKey reads values for the first columns of the primary key, at least so many.
func parseKey(c *cobra.Command, table *protocol.Table, values []string, least int) (arrow.RecordBatch, error) {
	key := table.Options.PrimaryKey
	if err := needKey(table); err != nil {
		return nil, err
	}
	if len(values) < least || len(values) > len(key) {
		return nil, cli.Usagef(c, "the primary key of %s is (%s); got %s", table.Name, strings.Join(key, ", "), render.Plural(len(values), "value"))
	}
	return arrowtext.Row(table.Schema(), key[:len(values)], values)
}

// NewGet returns the command `tidemark get`.
func NewGet() *cobra.Command {
	c := &cobra.Command{
		Use:   "get TABLE KEY...",
		Short: "Print the row with a primary key",
		Long: `Print the row with a primary key, given as one value for each key column. With fewer values, print every row whose key begins
with them. The exit code is 1 if there is no such row. Put -- before a value that begins with a dash.`,
		Example: "  tidemark get users 42\n  tidemark get flights UA 1545 --format jsonl\n  tidemark get flights UA",
		Args:    cli.AtLeastOne("TABLE"),
	}
	server, output := fclient.AddFlags(c), addOutputFlags(c)
	server.AddStaleReads(c)
	c.ValidArgsFunction = server.CompleteTable
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := output.check(c); err != nil {
			return err
		}
		return server.WithBriefTable(c, args[0], func(ctx context.Context, client *tableclient.Client, table *protocol.Table) error {
			key, err := parseKey(c, table, args[1:], 1)
			if err != nil {
				return err
			}
			rows, err := client.Lookup(ctx, table.Name, key)
			if err != nil {
				return err
			}
			defer rows.Release()
			if rows.NumRows() == 0 {
				return fmt.Errorf("%s has no row with the key %s", args[0], arrowtext.AppendJSONRow(nil, key, 0))
			}
			w, err := output.writer(c, rows.Schema())
			if err != nil {
				return err
			}
			return cmp.Or(w.Write(rows), w.Close())
		})
	}
	return c
}

// NewDelete returns the command `tidemark delete`.
func NewDelete() *cobra.Command {
	c := &cobra.Command{
		Use:   "delete TABLE KEY...",
		Short: "Delete rows by primary key",
		Long: `Delete the row with a primary key, given as one value for each key column, or the rows whose keys are in a file. A key without a
row is no error. The file is read as by 'tidemark write'; its other columns are ignored, except the version column of a table
with --versioned-deletes.`,
		Example: "  tidemark delete users 42\n  tidemark delete users --keys closed-accounts.csv",
		Args:    cli.AtLeastOne("TABLE"),
	}
	server, input := fclient.AddFlags(c), addInputFlags(c)
	path := c.Flags().String("keys", "", "read the keys from this `FILE`; - is standard input")
	c.ValidArgsFunction = server.CompleteTable
	c.RunE = func(c *cobra.Command, args []string) error {
		opts, err := input.options(c)
		if err != nil {
			return err
		}
		if (*path == "") == (len(args) == 1) {
			return cli.Usagef(c, "give either a KEY or --keys FILE; 'tidemark table drop' deletes a whole table")
		}
		return server.WithBriefTable(c, args[0], func(ctx context.Context, client *tableclient.Client, table *protocol.Table) error {
			if *path == "" {
				return deleteKey(ctx, c, client, table, args[1:])
			}
			if err := needKey(table); err != nil {
				return err
			}
			opts.IgnoreExtra = true
			for _, name := range table.Options.PrimaryKey {
				fields, _ := table.Schema().FieldsByName(name)
				opts.Declared = append(opts.Declared, fields...)
			}
			if table.Options.VersionedDeletes {
				fields, _ := table.Schema().FieldsByName(table.Options.VersionColumn)
				opts.Declared = append(opts.Declared, fields...)
			}
			w := &writing{Command: c, delete: true, client: client, meter: newMeter(c.ErrOrStderr())}
			defer w.inputs.close()
			if err := w.inputs.open(c, []string{*path}, opts); err != nil {
				return err
			}
			return w.report(w.writeAll(ctx, table), "deleted the keys of", "of keys applied")
		})
	}
	return c
}

func deleteKey(ctx context.Context, c *cobra.Command, client *tableclient.Client, table *protocol.Table, values []string) error {
	key, err := parseKey(c, table, values, len(table.Options.PrimaryKey))
	if err != nil {
		return err
	}
	outcome := "deleted"
	if rows, err := client.Lookup(tableclient.WithStaleReads(c.Context()), table.Name, key); err == nil && rows.NumRows() == 0 { // deleting needs no right to read
		outcome = "there was no row with the key"
	}
	w, err := client.NewWriter(ctx, table.Name, tableclient.WriterOptions{Delete: true})
	if err != nil {
		return err
	}
	if err := cmp.Or(w.Write(key), w.Close()); err != nil {
		return err
	}
	_, err = fmt.Fprintln(c.OutOrStdout(), outcome, render.Text(string(arrowtext.AppendJSONRow(nil, key, 0))))
	return err
}
