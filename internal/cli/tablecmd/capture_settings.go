package tablecmd

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/base/textfile"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	maxFileBytes = 256 << 10
	patternHelp  = `In a pattern, * stands for any text. A table is SCHEMA.TABLE and a column is SCHEMA.TABLE.COLUMN; without SCHEMA, it is in public,
but an exclusion then covers every schema.`
)

// captureSettings are the flags that create and alter share.
type captureSettings struct {
	body                 protocol.CreateCapture
	passwordFile, caFile string
}

func addCaptureSettings(c *cobra.Command) *captureSettings {
	s := &captureSettings{}
	f := c.Flags()
	f.StringVar(&s.body.From, "from", "", "the source, as the servers reach it: postgres://USER@HOST:PORT/DATABASE?sslmode=MODE")
	f.StringVar(&s.passwordFile, "source-password-file", "", "read the source's password from this file; - is standard input")
	f.StringVar(&s.caFile, "source-ca", "", "trust the authorities in this PEM file for the source's certificate; sslmode is then verify-full by default")
	f.StringSliceVar(&s.body.Tables, "tables", nil, "the tables to capture, also those that match later")
	f.StringSliceVar(&s.body.ExcludeTables, "exclude-tables", nil, "tables to leave out")
	f.StringSliceVar(&s.body.Exclude, "exclude", nil, "columns to leave out")
	f.StringSliceVar(&s.body.Columns, "columns", nil, "the only columns to take from the tables that these patterns are for")
	f.StringArrayVar(&s.body.Types, "type", nil, "store numeric columns as these decimals")
	cli.SplitAs(f, "type", cmdline.Words)
	f.StringSliceVar(&s.body.Text, "text", nil, "columns to store as PostgreSQL's text, which holds every value")
	f.Int64Var(&s.body.CopyRate, "copy-rate", 0, "read at most this many rows a second in copies, repairs and verifications; 0 is no limit")
	for flag, name := range map[string]string{
		"from": "URL", "source-password-file": "FILE", "source-ca": "FILE", "copy-rate": "ROWS",
		"tables": "PATTERN,...", "exclude-tables": "PATTERN,...", "exclude": "PATTERN,...", "text": "PATTERN,...",
		"columns": "PATTERN,...", "type": "PATTERN=decimal(P,S),...",
	} {
		cli.NameValue(f, flag, name)
	}
	return s
}

// readFiles puts the password and the authorities into the body.
func (s *captureSettings) readFiles(c *cobra.Command) (err error) {
	if s.body.CA, err = readFile(c, s.caFile); err != nil {
		return err
	}
	password, err := readFile(c, s.passwordFile)
	s.body.Password = strings.TrimRight(password, "\r\n")
	return err
}

func readFile(c *cobra.Command, name string) (string, error) {
	if name == "" {
		return "", nil
	}
	return textfile.ReadFile(name, c.InOrStdin(), maxFileBytes)
}

func newCaptureAlter(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:   "alter NAME",
		Short: "Change what a capture copies, or how it reaches its source",
		Long: `Replace the settings that the flags name; '' empties a list, and --add extends it. Tables are repaired as needed, and
stopped ones are tried again. Another server, user, sslmode or authority needs the password again.

` + patternHelp,
		Example: "  tidemark capture alter shop --add --text public.orders.total\n  tidemark capture alter shop --source-password-file - < password.txt",
		Args:    cli.Exactly("NAME"),
	}
	s := addCaptureSettings(c)
	adds := c.Flags().Bool("add", false, "add the patterns to those that are set, instead of replacing them")
	var body protocol.AlterCapture
	c.PreRunE = func(c *cobra.Command, args []string) error {
		changed := c.Flags().Changed
		if !slices.ContainsFunc([]string{"from", "source-password-file", "source-ca", "copy-rate", "tables", "exclude-tables", "exclude", "columns", "text", "type"}, changed) {
			return cli.Usagef(c, "name what to change, such as --tables")
		}
		list := func(flag string, patterns []string) []string {
			if !changed(flag) {
				return nil
			}
			return append([]string{}, patterns...)
		}
		body = protocol.AlterCapture{
			Name: args[0], Add: *adds,
			From: given(changed("from"), &s.body.From), CopyRate: given(changed("copy-rate"), &s.body.CopyRate),
			CA: given(changed("source-ca"), &s.body.CA), Password: given(changed("source-password-file"), &s.body.Password),
			Tables: list("tables", s.body.Tables), ExcludeTables: list("exclude-tables", s.body.ExcludeTables),
			Exclude: list("exclude", s.body.Exclude), Columns: list("columns", s.body.Columns), Text: list("text", s.body.Text), Types: list("type", s.body.Types),
		}
		return s.readFiles(c)
	}
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		return c.Each("altered", func(string) (bool, error) {
			altered, err := c.Client.AlterCapture(ctx, body)
			if err != nil {
				return false, err
			}
			for _, warning := range altered.Warnings {
				cli.Warnf(c.Command, "%s", warning)
			}
			return true, nil
		})
	})
}

func given[T any](isGiven bool, value *T) *T {
	if isGiven {
		return value
	}
	return nil
}
