package rebuild

import (
	"bytes"
	"cmp"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// softDeleteColumn is where ingestions and captures mark a row as deleted.
const softDeleteColumn = "_deleted_at"

// keepRule chooses among rows with the same new primary key, as [protocol.Reshape] describes.
//
// It compares their ranks. A rank is a byte that is 1 for a row that is marked as deleted, the cell of the column that orders the rows,
// and the row's old primary key if it has one.
type keepRule struct {
	isLast bool
	// column is one of the new table, or nil.
	column         *arrow.Field
	hasSoftDeletes bool
}

// newKeepRule takes the columns and options of the new table. It returns nil if the reshape has no rule.
func newKeepRule(shape protocol.Reshape, schema *arrow.Schema, options protocol.Options, wasKeyed bool) (*keepRule, error) {
	columns, _ := schema.FieldsByName(cmp.Or(shape.KeepBy, options.VersionColumn))
	switch {
	case shape.Keep == "" && shape.KeepBy != "":
		return nil, invalid("a column that orders the rows needs keep, which is first or last")
	case shape.Keep == "":
		return nil, nil
	case shape.KeepBy != "" && len(columns) == 0:
		return nil, invalid("the table has no column %.200q to order the rows by; after a rename, use the new name", shape.KeepBy)
	}
	rule := &keepRule{isLast: shape.Keep == protocol.KeepLast, hasSoftDeletes: wasKeyed && schema.HasField(softDeleteColumn)}
	if len(columns) == 0 {
		return rule, nil
	}
	rule.column = &columns[0]
	if !rowcodec.IsOrdered(rule.column.Type) {
		return nil, invalid("column %q cannot order the rows, since it has the type %s", rule.column.Name, arrowtext.FormatType(rule.column.Type))
	}
	return rule, nil
}

// checkKeep refuses a rule for duplicates that the new table, or the ingestion that fills it, cannot apply.
func checkKeep(shape protocol.Reshape, options protocol.Options, isRefill bool) error {
	keptByWrites := protocol.KeepLast
	if options.Merge == protocol.MergeFirst {
		keptByWrites = protocol.KeepFirst
	}
	switch keep := shape.Keep; {
	case keep == "":
	case keep != protocol.KeepFirst && keep != protocol.KeepLast:
		return invalid("keep is first or last, not %.100q", keep)
	case len(options.PrimaryKey) == 0:
		return invalid("keep chooses among rows with the same primary key, and the new table has none")
	case isRefill && (keep != keptByWrites || len(options.Aggregates) > 0):
		return invalid("records with the same key merge by the table's rule, which is not to keep the %s; use 'tidemark table rebuild'", keep)
	case isRefill && shape.KeepBy != "" && shape.KeepBy != options.VersionColumn:
		return invalid("records with the same key merge by the table's rule, which does not order them by %q; use 'tidemark table rebuild'", shape.KeepBy)
	}
	return nil
}

// columns returns those of the new table that ranks are made of. It may be called on nil.
func (k *keepRule) columns() (names []string) {
	if k != nil && k.column != nil {
		names = append(names, k.column.Name)
	}
	if k != nil && k.hasSoftDeletes {
		names = append(names, softDeleteColumn)
	}
	return names
}

// changesMeaning reports whether the rows of a table with an earlier schema were ordered as another type.
func (k *keepRule) changesMeaning(earlier *arrow.Schema) bool {
	if k.column == nil {
		return false
	}
	before, _ := earlier.FieldsByName(k.column.Name)
	return len(before) == 0 || !arrow.TypeEqual(before[0].Type, k.column.Type)
}

// ranks returns a function that appends the rank of a converted row, without its old key. It may be called on nil, and then returns nil.
func (k *keepRule) ranks(rows arrow.RecordBatch) func(dst []byte, row int) []byte {
	if k == nil {
		return nil
	}
	valuesOf := func(name string) func(int) []byte {
		return rowcodec.Values(rows.Column(rows.Schema().FieldIndices(name)[0]))
	}
	null := func(int) []byte { return nil }
	value, deletedAt := null, null
	if k.column != nil {
		value = valuesOf(k.column.Name)
	}
	if k.hasSoftDeletes {
		deletedAt = valuesOf(softDeleteColumn)
	}
	return func(dst []byte, row int) []byte {
		var mark byte
		if deletedAt(row) != nil {
			mark = 1
		}
		return rowcodec.AppendCell(append(dst, mark), value(row))
	}
}

// splitRank returns a nil value for null.
func splitRank(rank []byte) (value, oldKey []byte) { return rowcodec.NextCell(rank[1:]) }

// replaces reports whether a row stays in place of one that was read before it.
func (k *keepRule) replaces(rank, kept []byte) bool {
	value, oldKey := splitRank(rank)
	keptValue, keptKey := splitRank(kept)
	order := 0
	switch {
	case rank[0] != kept[0]:
		return rank[0] == 0
	case (value == nil) != (keptValue == nil):
		return keptValue == nil
	case value != nil:
		order = rowcodec.Compare(k.column.Type, value, keptValue)
	}
	isLater := cmp.Or(order, bytes.Compare(oldKey, keptKey)) >= 0
	return isLater == k.isLast
}
