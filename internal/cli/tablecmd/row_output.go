package tablecmd

import (
	"io"
	"os"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/tableexport"
)

// terminalCellWidth shortens long values where a person reads them.
const terminalCellWidth = 80

// outputFlags say how to print rows.
type outputFlags struct {
	tableexport.Options
	format string
}

func addOutputFlags(c *cobra.Command) *outputFlags {
	f := &outputFlags{}
	cli.AddWordFlag(c, &f.format, "format", "", "one of "+strings.Join(tableexport.Formats, ", "), tableexport.Formats...)
	cli.NameValue(c.Flags(), "format", "FORMAT")
	c.Flags().StringVar(&f.Null, "null", "", "in CSV and TSV, write null as this `TEXT` (default an empty field)")
	c.Flags().BoolVar(&f.EscapeFormulas, "escape-formulas", false, "in CSV and TSV, put ' before text that a spreadsheet would run as a formula")
	return f
}

func (f *outputFlags) check(c *cobra.Command) error {
	switch f.format = formatName(f.format); {
	case !slices.Contains(tableexport.Formats, f.format):
		return cli.Usagef(c, "--format is one of %s, not %q", strings.Join(tableexport.Formats, ", "), f.format)
	case (f.Null != "" || f.EscapeFormulas) && f.format != "csv" && f.format != "tsv":
		return cli.Usagef(c, "--null and --escape-formulas need --format csv or tsv")
	case (f.format == "parquet" || f.format == "arrow") && render.IsTerminal(c.OutOrStdout()):
		return cli.Usagef(c, "%s is binary; redirect the output, as in '> rows.%[1]s'", f.format)
	}
	return nil
}

func (f *outputFlags) writer(c *cobra.Command, schema *arrow.Schema) (tableexport.Writer, error) {
	out := c.OutOrStdout()
	if render.IsTerminal(out) {
		f.MaxWidth = terminalCellWidth
		if f.format != "table" {
			out = terminalWriter{out}
		}
	}
	return tableexport.New(out, f.format, schema, f.Options)
}

// terminalWriter escapes control characters other than tabs and line ends. Each write holds whole rows.
type terminalWriter struct{ io.Writer }

func (w terminalWriter) Write(p []byte) (int, error) {
	parts := strings.Split(string(p), "\t")
	for i, part := range parts {
		parts[i] = render.Lines(part)
	}
	_, err := io.WriteString(w.Writer, strings.Join(parts, "\t"))
	return len(p), err
}

func isFile(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode().IsRegular()
}
