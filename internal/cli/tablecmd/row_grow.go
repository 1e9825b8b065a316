package tablecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/tablefile"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// writeGrowing writes a file, and goes on at a refused row of a pipe if the table has changed meanwhile, or can add the
// row's columns.
func (w *writing) writeGrowing(ctx context.Context, table *protocol.Table, file *tablefile.File) error {
	for {
		err := w.writeFile(ctx, table, file)
		if err == nil || !file.Resumable() {
			return err
		}
		if w.refresh(ctx, table) {
			continue
		}
		if grown, growErr := w.addColumns(ctx, table, file); !grown {
			return cmp.Or(growErr, err)
		}
	}
}

// refresh updates the schemas of table, and reports whether the newest has changed.
func (w *writing) refresh(ctx context.Context, table *protocol.Table) bool {
	if w.dryRun {
		return false
	}
	current, err := w.client.DescribeTableBriefly(ctx, table.Name)
	if err != nil || current.ID != table.ID || current.Schema().Equal(table.Schema()) { // the row's own error says more
		return false
	}
	w.earlier = append(w.earlier, table.Schema())
	table.Schemas = current.Schemas
	return true
}

// addColumns gives a table that allows it the columns and struct fields of files, and reports whether it lacked any. It appends
// the new schema to those of table.
func (w *writing) addColumns(ctx context.Context, table *protocol.Table, files ...*tablefile.File) (bool, error) {
	if !w.grow {
		return false, nil
	}
	// Later files match the names of earlier ones, but all of them decide the types.
	var input []arrow.Field
	for _, file := range files {
		input = arrowtext.UnifyFields(input, file.Columns(extended(table.Schema(), input)).Fields())
	}
	input, err := w.withoutRemoved(table, input)
	if err != nil {
		return false, err
	}
	changed, added := arrowcast.Additions(table.Schema(), arrow.NewSchema(input, nil))
	if len(changed)+len(added) == 0 {
		return false, nil
	}
	next, did := extended(table.Schema(), input), "would get"
	if !w.dryRun {
		current, err := w.client.AddColumns(ctx, table.Name, next)
		if err != nil {
			return false, err
		}
		next, did = current.Schema(), "now has"
	}
	table.Schemas = append(table.Schemas, protocol.Schema{Schema: next})
	w.meter.erase()
	w.PrintErrf("%s %s %s\n", render.Text(table.Name), did, render.Text(arrowtext.FormatFields(slices.Concat(changed, added))))
	return true, nil
}

// withoutRemoved keeps a pipe from adding again what was renamed or dropped while it ran. It leaves out such a column if it has no
// value, and refuses it otherwise.
func (w *writing) withoutRemoved(table *protocol.Table, input []arrow.Field) ([]arrow.Field, error) {
	var kept []arrow.Field
	for _, f := range input {
		path := ""
		for _, before := range w.earlier {
			path = cmp.Or(path, arrowcast.Removed(before, table.Schema(), f))
		}
		if path == "" {
			kept = append(kept, f)
		} else if f.Type.ID() != arrow.NULL {
			return nil, fmt.Errorf("column %q was renamed or dropped since this write began", path)
		}
	}
	return kept, nil
}

// extended returns the schema that a table gets for some input.
func extended(table *arrow.Schema, input []arrow.Field) *arrow.Schema {
	changed, added := arrowcast.Additions(table, arrow.NewSchema(input, nil))
	fields := table.Fields()
	for _, f := range changed {
		fields[table.FieldIndices(f.Name)[0]] = f
	}
	return arrow.NewSchema(append(fields, added...), nil)
}
