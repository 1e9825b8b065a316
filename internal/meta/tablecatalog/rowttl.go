package tablecatalog

import (
	"cmp"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// minRowTTL refuses most numbers that were meant as days or seconds, which would empty the table.
const minRowTTL = time.Second

// holdsTimes accepts a column of type null, since an ingestion may know a column before any of its values. It refuses integers,
// whose unit would be a guess.
func holdsTimes(t arrow.DataType) bool {
	return slices.Contains([]arrow.Type{arrow.TIMESTAMP, arrow.DATE32, arrow.DATE64, arrow.NULL}, t.ID())
}

func checkRowTTL(o protocol.Options, schema *arrow.Schema) error {
	switch {
	case o.RowTTLMs == 0 && o.RowTTLColumn == "":
		return nil
	case len(o.PrimaryKey) == 0:
		return invalid("a row TTL needs a primary key; the rows of a log table expire by its retention")
	case o.RowTTLMs == 0:
		return invalid("the column of a row TTL needs a row TTL too")
	case o.RowTTLMs < minRowTTL.Milliseconds():
		return invalid("a row TTL is at least %s, not %d ms", minRowTTL, o.RowTTLMs)
	case o.RowTTLColumn == "":
		return nil
	}
	return checkColumns(schema, "the row TTL, which needs a timestamp or date", holdsTimes, o.RowTTLColumn)
}

// CheckLevel returns an [ErrInvalid] for options that a node of the cluster might ignore.
func (c *Catalog) CheckLevel(o protocol.Options) error {
	if o.RowTTLMs != 0 && c.log.View().Level() < meta.LevelRelease0120 {
		return invalid("a row TTL needs release 0.12.0 on all nodes; finish the upgrade first")
	}
	return nil
}

// alterRowTTL returns the options with the row TTL that an alteration leaves, and its column's new name.
func (c *Catalog) alterRowTTL(o protocol.Options, a protocol.Alteration) (protocol.Options, error) {
	o.RowTTLMs = *cmp.Or(a.RowTTLMs, &o.RowTTLMs)
	switch {
	case a.RowTTLColumn != nil:
		o.RowTTLColumn = *a.RowTTLColumn
	case o.RowTTLMs == 0:
		o.RowTTLColumn = ""
	case o.RowTTLColumn == "":
	case slices.Contains(a.Drop, o.RowTTLColumn):
		return o, invalid("rows expire by column %q; to drop it, remove the row TTL or give that another column", o.RowTTLColumn)
	default:
		o.RowTTLColumn = routing.Renames(a.Rename).Name(o.RowTTLColumn)
	}
	return o, c.CheckLevel(o)
}

// RowTTLField returns the field id of the column by which rows expire, and false if there is none.
func (t *Table) RowTTLField() (id int32, exists bool) {
	if t.Options.RowTTLColumn == "" {
		return 0, false
	}
	return t.Newest().Fields[t.Newest().Schema.FieldIndices(t.Options.RowTTLColumn)[0]], true
}

// followRowTTLColumn replaces the column's name in a version of the schema by its newest one. An alteration changes the schema before
// the options, and two may overlap, so the column may be gone or hold text. The table then has no row TTL.
func (t *Table) followRowTTLColumn(schemaID int16) {
	if t.Options.RowTTLColumn == "" {
		return
	}
	if named, err := t.Version(schemaID); err == nil && named.Schema.HasField(t.Options.RowTTLColumn) {
		id := named.Fields[named.Schema.FieldIndices(t.Options.RowTTLColumn)[0]]
		if at := slices.Index(t.Newest().Fields, id); at >= 0 && holdsTimes(t.Newest().Schema.Field(at).Type) {
			t.Options.RowTTLColumn = t.Newest().Schema.Field(at).Name
			return
		}
	}
	t.Options.RowTTLMs = 0
	t.Options.RowTTLColumn = ""
}
