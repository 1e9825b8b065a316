package tablecatalog

import (
	"cmp"
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Extend adds the columns and struct fields of a write's input that a table lacks, and gives those of type null the input's
// type. It needs the option AddColumns. Input that would not match the result changes nothing. It fails with
// [meta.SchemaConflict] if a column was renamed or dropped since t was looked up, since the input might bring that back.
func (c *Catalog) Extend(ctx context.Context, t *Table, input *arrow.Schema) (*Table, error) {
	for {
		if !t.Options.AddColumns {
			return nil, invalid("table %q does not have the option add_columns", t.Name)
		}
		changed, added := arrowcast.Additions(t.Newest().Schema, input)
		if len(changed)+len(added) == 0 {
			return t, nil
		}
		next, err := c.nextSchema(t, protocol.Alteration{
			Widen: protocol.Schema{Schema: arrow.NewSchema(changed, nil)}, Add: protocol.Schema{Schema: arrow.NewSchema(added, nil)},
		})
		if err != nil {
			return nil, err
		}
		if _, err := resolveOptions(t.Options, next.Schema); err != nil {
			return nil, err
		}
		if _, err := (arrowcast.Write{}).Converter(input, routing.WriteSchema(t.Options, next.Schema, input)); err != nil {
			return nil, err
		}
		if err := cmp.Or(c.checkDefaultsLevel(next.Schema), c.checkLake(t, t.proposed(next, t.Options))); err != nil {
			return nil, err
		}
		err = c.addSchema(ctx, t, next)
		if err == nil {
			return c.ByID(t.ID)
		}
		if !errors.Is(err, meta.SchemaConflict) {
			return nil, err
		}
		latest, err := c.ByID(t.ID) // another writer was first
		if err != nil {
			return nil, err
		}
		if err := latest.CheckNamesUnchanged(t); err != nil {
			return nil, err
		}
		t = latest
	}
}
