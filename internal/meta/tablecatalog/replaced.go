package tablecatalog

import (
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
)

// Remaining returns the newest version of a table that rebuilds have replaced, without the columns and fields that the present table lacks.
// The key always stays. So does the column named rest, unless any other has gone, since it may have values of that.
func (t *Table) Remaining(present *Table, rest string) arrowcast.Version {
	renames, _ := routing.RenamesSince(present.Lifecycle.Predecessors, uint64(t.ID))
	version := t.Newest()
	var positions, key []int
	for at, f := range version.Schema.Fields() {
		positions = append(positions, present.positionOfFirst(renames.Name(f.Name)))
		if slices.Contains(t.Options.PrimaryKey, f.Name) {
			key = append(key, at)
		}
	}
	remaining := version.WithinOther(present.Newest(), positions, key)
	restAt := version.Schema.FieldIndices(rest)
	isDropped := func(earlier arrowcast.Version) bool { return !present.Newest().Has(earlier) }
	if len(restAt) == 0 || (remaining.Has(version) && !slices.ContainsFunc(present.Versions, isDropped)) {
		return remaining
	}
	positions[restAt[0]] = -1
	return version.WithinOther(present.Newest(), positions, key)
}

// positionOfFirst returns where the table now has the first column that had a name, or -1.
func (t *Table) positionOfFirst(name string) int {
	for _, version := range t.Versions {
		if at := version.Schema.FieldIndices(name); len(at) > 0 {
			return slices.Index(t.Newest().Fields, version.Fields[at[0]])
		}
	}
	return -1
}
