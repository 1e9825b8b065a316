package tablefile

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// canGrow reports whether values can tell more about a column of a type than its table knows.
func canGrow(t arrow.DataType) bool {
	if nested, ok := t.(arrow.NestedType); ok && t.ID() != arrow.STRUCT {
		return slices.ContainsFunc(nested.Fields(), func(f arrow.Field) bool { return canGrow(f.Type) })
	}
	return t.ID() == arrow.STRUCT || t.ID() == arrow.NULL
}

// Columns returns the columns of a file that was opened with Grow, as far as it was read. Those that match a table's have its
// names. It leaves out what Read does not store, and everything of a CSV file that shares no name with the table, whose first
// line is probably no header.
func (f *File) Columns(table *arrow.Schema) *arrow.Schema {
	fields := f.fields()
	positions := match(names(fields), names(table.Fields()))
	matches := slices.ContainsFunc(positions, func(at int) bool { return at >= 0 })
	if text, ok := f.reader.(*textFile); ok && text.layout != nil && !matches {
		return arrow.NewSchema(nil, nil)
	}
	var columns []arrow.Field
	for i, field := range fields {
		optional := slices.ContainsFunc(f.in.added, func(c addedColumn) bool { return c.optional && c.Name == field.Name })
		switch {
		case positions[i] >= 0:
			field.Name = table.Field(positions[i]).Name
		case optional, field.Name == f.reader.rowNumbers(), fold(field.Name) == protocol.ChangeColumn:
			continue
		}
		columns = append(columns, field)
	}
	return arrow.NewSchema(columns, nil)
}

// Resumable reports whether Read has stopped at a row of a pipe that another target may take. Columns then has the
// types of that row, and the next Read starts with it.
func (f *File) Resumable() bool { return f.in.held != nil }

// bindOptions returns the options for matching columns. A pipe that resumes may have had columns that its table has lost since,
// so only a value for one of them is an error.
func (in *input) bindOptions(opts Options) Options {
	opts.IgnoreExtra = opts.IgnoreExtra || in.held != nil
	return opts
}

// heldRow is a row that was read and not converted. Its values are valid until the next one is read.
type heldRow struct {
	rows   rowSource
	values []arrowtext.Value
	line   int64
}

// hold keeps a row that the target did not take. Only in a pipe can it have anything that the first pass has not seen.
func (f *textFile) hold(rows rowSource, values []arrowtext.Value, line int64) {
	if f.in.pipe == nil {
		return
	}
	f.in.held = &heldRow{rows, values, line}
	f.addColumns(rows.columns())
	for i, c := range f.columns {
		var p arrowtext.Profile
		if i < len(values) && values[i].Kind != arrowtext.Omitted {
			p.Add(values[i], line)
		}
		c.style = overlay(overlay(f.opts.Style, c.style), p.Style())
		c.style.KeepStrings = f.opts.Grow
		c.Type = p.Type(c.style)
	}
}

// resume returns the rows of the second pass.
func (f *textFile) resume() (rowSource, error) {
	if f.in.held != nil {
		return f.in.held.rows, nil
	}
	return f.rows(true)
}

func (f *textFile) next(rows rowSource) ([]arrowtext.Value, int64, error) {
	held := f.in.held
	if held == nil {
		return rows.next()
	}
	f.in.held = nil
	return held.values, held.line, nil
}
