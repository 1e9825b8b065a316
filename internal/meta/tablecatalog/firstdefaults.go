package tablecatalog

import (
	"cmp"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// FirstDefault returns the JSON of the first default that a column has lost other than by a change of its type, also in the tables
// that this one was copied from. The text is empty if the column had no default at first.
func (t *Table) FirstDefault(id int32) (text string, wasReplaced bool) {
	if text, found := t.Lifecycle.FirstDefaults[id]; found {
		return text, true
	}
	var before arrow.Field
	for _, version := range t.Versions {
		at := slices.Index(version.Fields, id)
		if at < 0 {
			continue
		}
		column := version.Schema.Field(at)
		if replacesDefault(before, column) {
			return arrowcast.DefaultOf(before).JSON, true
		}
		before = column
	}
	return "", false
}

func replacesDefault(before, after arrow.Field) bool {
	return arrow.TypeEqual(before.Type, after.Type) && arrowcast.DefaultOf(before).JSON != arrowcast.DefaultOf(after).JSON
}

// InheritedDefaults returns [Lifecycle.FirstDefaults] for the copy that a rebuild has made of a table.
func InheritedDefaults(old, copied *Table, shape protocol.Reshape) map[int32]string {
	inherited := map[int32]string{}
	for at, column := range old.Newest().Schema.Fields() {
		places := copied.Newest().Schema.FieldIndices(cmp.Or(shape.Rename[column.Name], column.Name))
		if len(places) == 0 || slices.Contains(shape.Drop, column.Name) {
			continue
		}
		id := copied.Newest().Fields[places[0]]
		present := arrowcast.DefaultOf(column).JSON
		first, wasReplaced := old.FirstDefault(old.Newest().Fields[at])
		switch {
		case wasReplaced && first != present:
			inherited[id] = first
		case replacesDefault(column, copied.Newest().Schema.Field(places[0])):
			inherited[id] = present
		}
	}
	return inherited
}
