package tablefile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// rowSource is one pass over a text file.
type rowSource interface {
	// next returns a value for each of the columns so far, valid until the next call, or io.EOF.
	next() (values []arrowtext.Value, line int64, err error)
	// columns grows as a JSON file shows new keys.
	columns() []string
}

// csvRows turns records into rows of the header's width.
type csvRows struct {
	scanner    csvScanner
	layout     *layout
	opts       Options
	values     []arrowtext.Value
	firstWidth int
	// Skipped records that could be taken for rows.
	blank, repeated int64
}

func (r *csvRows) columns() []string { return distinct(r.header()) }

// header returns the file's names, and its position for a column that has none.
func (r *csvRows) header() []string {
	all := slices.Clone(r.layout.header)
	for i, name := range all {
		if name == "" {
			all[i] = positionalName(i)
		}
	}
	return all
}

func (r *csvRows) next() ([]arrowtext.Value, int64, error) {
	if r.scanner.line < r.layout.dataLine {
		if err := r.scanner.skipTo(r.layout.dataLine); err != nil {
			return nil, 0, err
		}
	}
	for {
		fields, line, err := r.scanner.record()
		if err != nil {
			return nil, line, err
		}
		if r.skips(fields) {
			continue
		}
		if err := r.checkWidth(fields, line); err != nil {
			return nil, line, err
		}
		clear(r.values)
		for i, f := range fields[:min(len(fields), len(r.values))] {
			if (f.quoted && !r.layout.allQuoted) || (f.text != "" && !slices.Contains(r.opts.Nulls, f.text)) {
				r.values[i] = arrowtext.Value{Text: f.text, Kind: arrowtext.Untyped}
				if f.number {
					r.values[i].Kind = arrowtext.JSON
				}
			}
		}
		return r.values, line, nil
	}
}

// skips reports whether a record is blank, or is the header again as in concatenated files.
func (r *csvRows) skips(fields []field) bool {
	header := r.layout.header
	if !slices.ContainsFunc(fields, func(f field) bool { return (f.quoted && !r.layout.allQuoted) || f.null || !f.empty() }) {
		if len(fields) != len(header) {
			return true
		}
		if !r.opts.KeepBlankRows {
			r.blank++
		}
		return !r.opts.KeepBlankRows
	}
	if len(header) > 1 && r.opts.HeaderLine == 0 && !r.opts.NoHeader && slices.EqualFunc(fields, header, func(f field, name string) bool {
		return strings.TrimPrefix(f.text, byteOrderMark) == name
	}) {
		r.repeated++
		return true
	}
	return false
}

// checkWidth tolerates a trailing delimiter in the header or the record.
func (r *csvRows) checkWidth(fields []field, line int64) error {
	header := r.layout.header
	for i := len(fields); i < len(header); i++ {
		if header[i] != "" {
			return fmt.Errorf("line %d, column %q: the row ends after %d of %d fields", line, header[i], len(fields), len(header))
		}
	}
	// Unless rows end that way from the start, a surplus empty field is the sign of a shifted row.
	if r.firstWidth == 0 {
		r.firstWidth = len(fields)
	}
	for i := len(header); i < len(fields); i++ {
		if !fields[i].empty() || i >= r.firstWidth {
			return fmt.Errorf("line %d, column %d: the row has %d fields and the header has %d; quote values that contain %q, or set --delimiter or --header-line",
				line, i+1, len(fields), len(header), r.layout.delimiter)
		}
	}
	return nil
}
