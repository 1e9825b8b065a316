package tablecmd

import (
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/tablefile"
)

// inputFlags say how to read files.
type inputFlags struct {
	tablefile.Options
	delimiter, decimal, dateOrder, escapes, epoch string
}

func addInputFlags(c *cobra.Command) *inputFlags {
	f, flags := &inputFlags{}, c.Flags()
	flags.StringVar(&f.Format, "format", "", "one of "+strings.Join(tablefile.Formats, ", ")+" (default by content)")
	flags.StringArrayVar(&f.Nulls, "null", nil, "this text is null in every column, text columns too; may be repeated")
	flags.StringVar(&f.Encoding, "encoding", "", "the encoding of text that has no byte order mark and is not UTF-8, such as windows-1252")
	flags.StringVarP(&f.delimiter, "delimiter", "d", "", "what separates fields (default comma, semicolon, tab or bar, as detected)")
	flags.StringVar(&f.decimal, "decimal", "", "the decimal mark, where the file leaves it open")
	flags.StringVar(&f.dateOrder, "date-order", "", "how to read 03/04/2026, where the file leaves it open")
	flags.IntVar(&f.Style.FirstYear, "first-year", 0, "two-digit years stand for this `YEAR` and the 99 after it (default 1969)")
	flags.Int64Var(&f.HeaderLine, "header-line", 0, "the column names are on line `N`; lines above it are skipped (default detected)")
	flags.BoolVar(&f.NoHeader, "no-header", false, "there are no column names; fields are in the table's order")
	flags.BoolVar(&f.NoQuotes, "no-quotes", false, "quotation marks are ordinary characters")
	flags.BoolVar(&f.Quotes, "quotes", false, "in TSV, quotation marks enclose a value even if it looks like several rows")
	flags.StringVar(&f.escapes, "escapes", "", "where a backslash escapes the next character (default nowhere, unless the file is malformed then)")
	flags.StringVar(&f.epoch, "epoch", "", "numbers in timestamp and date columns count this unit from 1970")
	flags.StringVar(&f.Sheet, "sheet", "", "the sheet of a workbook, by name or number (default the first visible one with values)")
	flags.BoolVar(&f.NoFolderColumns, "no-folder-columns", false, "do not take columns from folders that are named like region=north")
	flags.BoolVar(&f.KeepBlankRows, "keep-blank-rows", false, "store rows without any value as nulls")
	flags.BoolVar(&f.IgnoreExtra, "ignore-extra", false, "leave out columns that the table lacks")
	for flag, value := range map[string]string{
		"format": "FORMAT", "null": "TEXT", "encoding": "NAME", "delimiter": "CHARACTER", "decimal": "point|comma", "date-order": "dmy|mdy",
		"escapes": "none|quotes|all", "epoch": "s|ms|us|ns", "sheet": "NAME",
	} {
		cli.NameValue(flags, flag, value)
	}
	cli.CompleteWords(c, "format", tablefile.Formats...)
	return f
}

// formatName returns our name for a format or a file extension.
func formatName(word string) string {
	switch word = strings.ToLower(word); word {
	case "json", "ndjson":
		return "jsonl"
	case "ipc", "arrows", "feather":
		return "arrow"
	case "xlsm":
		return "xlsx"
	}
	return word
}

func (f *inputFlags) options(c *cobra.Command) (tablefile.Options, error) {
	o := f.Options
	o.Format = formatName(o.Format)
	o.Note = func(text string) { c.PrintErrln(render.Text(text)) }
	o.Style.Decimal = map[string]byte{"point": '.', ".": '.', "comma": ',', ",": ','}[f.decimal]
	o.Style.DateOrder = map[string]arrowtext.DateOrder{"dmy": arrowtext.DayFirst, "mdy": arrowtext.MonthFirst}[strings.ToLower(f.dateOrder)]
	o.Style.Epoch = map[string]time.Duration{"s": time.Second, "ms": time.Millisecond, "us": time.Microsecond, "ns": time.Nanosecond}[f.epoch]
	o.Escapes = map[string]tablefile.Escapes{"none": tablefile.EscapesNone, "quotes": tablefile.EscapesQuotes, "all": tablefile.EscapesAll}[f.escapes]
	if f.delimiter == `\t` || f.delimiter == "tab" {
		o.Delimiter = '\t'
	} else if len(f.delimiter) == 1 && !strings.ContainsAny(f.delimiter, "\"\r\n") {
		o.Delimiter = f.delimiter[0]
	}
	switch {
	case o.Format != "" && !slices.Contains(tablefile.Formats, o.Format):
		return o, cli.Usagef(c, "--format is one of %s, not %q", strings.Join(tablefile.Formats, ", "), f.Format)
	case f.decimal != "" && o.Style.Decimal == 0:
		return o, cli.Usagef(c, "--decimal is point or comma, not %q", f.decimal)
	case f.dateOrder != "" && o.Style.DateOrder == 0:
		return o, cli.Usagef(c, "--date-order is dmy or mdy, not %q", f.dateOrder)
	case f.epoch != "" && o.Style.Epoch == 0:
		return o, cli.Usagef(c, "--epoch is s, ms, us or ns, not %q", f.epoch)
	case f.escapes != "" && o.Escapes == 0:
		return o, cli.Usagef(c, "--escapes is none, quotes or all, not %q", f.escapes)
	case f.delimiter != "" && o.Delimiter == 0:
		return o, cli.Usagef(c, "--delimiter is one ASCII character or tab, not %q", f.delimiter)
	case c.Flags().Changed("first-year") && (o.Style.FirstYear < 1000 || o.Style.FirstYear > 9900):
		return o, cli.Usagef(c, "--first-year is a year from 1000 to 9900, not %d", o.Style.FirstYear)
	case c.Flags().Changed("header-line") && o.HeaderLine < 1:
		return o, cli.Usagef(c, "--header-line counts from 1")
	}
	return o, cli.Exclusive(c, "quotes", "no-quotes")
}

// inputs are examined files.
type inputs struct {
	files []*tablefile.File
}

// open examines every file before any is written, so that most mistakes store nothing. No path, or "-", is standard input.
func (in *inputs) open(c *cobra.Command, paths []string, opts tablefile.Options) error {
	if len(paths) == 0 {
		paths = []string{"-"}
	}
	for i, path := range paths {
		var err error
		switch {
		case path != "-":
			err = in.openPath(c, path, opts)
		case slices.Index(paths, "-") < i:
			err = errors.New("standard input can be read only once")
		default:
			if stdin, _ := c.InOrStdin().(io.Writer); render.IsTerminal(stdin) {
				c.PrintErrln("reading rows from the terminal; end with Ctrl-D")
			}
			err = in.add(tablefile.Open(c.Context(), "standard input", c.InOrStdin(), opts))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// openPath opens a file, or those of a directory. What holds for several of them is noted for the first.
func (in *inputs) openPath(c *cobra.Command, path string, opts tablefile.Options) error {
	note, noted := opts.Note, map[string]bool{}
	paths, err := tablefile.List(path, note)
	if err != nil {
		return err
	}
	for _, p := range paths {
		opts.Note = func(text string) {
			if about := strings.TrimPrefix(text, p.Name); !noted[about] || strings.ContainsAny(about, "0123456789") {
				noted[about] = true
				note(text)
			}
		}
		if err := in.add(tablefile.OpenPath(c.Context(), p, opts)); err != nil {
			return err
		}
	}
	return nil
}

func (in *inputs) add(file *tablefile.File, err error) error {
	if err == nil {
		in.files = append(in.files, file)
	}
	return err
}

func (in *inputs) close() {
	for _, f := range in.files {
		_ = f.Close() // they were only read
	}
}
