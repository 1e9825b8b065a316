package tablefile

import (
	"errors"
	"fmt"
)

// examineDialects reads the file as RFC 4180, and in another dialect only if that fails or shows stray quotation marks.
func examineDialects(in *input, format string, opts Options) (*textFile, []string, error) {
	f, notes, err := examineText(in, format, opts)
	if err != nil && format != "jsonl" && opts.Escapes == 0 {
		for _, escapes := range []Escapes{EscapesQuotes, EscapesAll} {
			opts.Escapes = escapes
			if f, notes, err := examineText(in, format, opts); err == nil {
				return f, append(notes, "backslashes are read as escapes, since the file is malformed otherwise (see --escapes)"), nil
			}
		}
	}
	if err != nil || f.strayLine == 0 {
		return f, notes, err
	}
	if !f.skipsStrayQuotes() {
		return f, append(notes, fmt.Sprintf("line %d: a quoted value holds what looks like further rows; if the quotation marks are text, use --no-quotes", f.strayLine)), nil
	}
	stray := strayQuoteNote(f.strayLine)
	opts.NoQuotes = true
	if !f.layout.quotedHeader { // then the writer does not quote, and other marks are text too
		if f, notes, err := examineText(in, format, opts); err == nil {
			return f, append(notes, stray), nil
		}
	}
	return f, append(notes, stray), nil
}

func strayQuoteNote(line int64) string {
	return fmt.Sprintf("line %d: a quotation mark is read as text, because it does not enclose one value (see --quotes and --escapes)", line)
}

// examineText makes the first pass in one dialect. Its notes count only if that dialect is chosen.
func examineText(in *input, format string, opts Options) (f *textFile, notes []string, err error) {
	opts.Note = func(text string) { notes = append(notes, text) }
	f = &textFile{in: in, opts: opts}
	if format != "jsonl" {
		if f.layout, err = detectLayout(in, opts); errors.Is(err, errEmpty) && !opts.Infer {
			opts.Note(errEmpty.Error())
		} else if err != nil {
			return nil, notes, err
		}
	}
	err = f.survey()
	return f, notes, err
}

// skipsStrayQuotes is true for TSV, which most programs write without quoting.
func (f *textFile) skipsStrayQuotes() bool { return f.layout.delimiter == '\t' && !f.opts.Quotes }
