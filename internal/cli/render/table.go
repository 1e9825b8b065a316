package render

import (
	"fmt"
	"io"
	"text/tabwriter"
)

// Table prints rows in aligned columns under a header. The caller calls Flush once.
type Table struct {
	w *tabwriter.Writer
}

// NewTable begins a table with its header.
func NewTable(w io.Writer, header ...string) *Table {
	t := &Table{w: tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)}
	cells := make([]any, len(header))
	for i, name := range header {
		cells[i] = name
	}
	t.Row(cells...)
	return t
}

// Row adds a row. Cells are escaped by [Text].
func (t *Table) Row(cells ...any) {
	for i, cell := range cells {
		if i > 0 {
			fmt.Fprint(t.w, "\t")
		}
		fmt.Fprint(t.w, Text(fmt.Sprint(cell)))
	}
	fmt.Fprintln(t.w)
}

// RowIf adds a row of a name and a value, if it is to be shown.
func (t *Table) RowIf(name string, value any, shown bool) {
	if shown {
		t.Row(name, value)
	}
}

// Flush aligns and writes the rows.
func (t *Table) Flush() error {
	return t.w.Flush()
}
