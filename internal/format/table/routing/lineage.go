package routing

import (
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Renames maps the former names of columns to their present ones.
type Renames map[string]string

// RenamesSince returns how the columns of the table with an id were renamed by the rebuilds that have replaced it. It returns false
// if the id is none of the predecessors.
func RenamesSince(predecessors []protocol.Predecessor, id uint64) (Renames, bool) {
	at := slices.IndexFunc(predecessors, func(p protocol.Predecessor) bool { return p.ID == id })
	if at < 0 {
		return nil, false
	}
	var all Renames
	for _, p := range predecessors[at:] {
		all = all.Then(p.Renamed)
	}
	return all, true
}

// Then returns the effect of r followed by later.
func (r Renames) Then(later Renames) Renames {
	all := Renames{}
	maps.Copy(all, later)
	for old, name := range r {
		all[old] = later.Name(name)
	}
	return all
}

// Name returns the present name of a column.
func (r Renames) Name(former string) string {
	if name, renamed := r[former]; renamed {
		return name
	}
	return former
}

// Names is [Renames.Name] for a list, which stays nil if it is.
func (r Renames) Names(former []string) []string {
	names := slices.Clone(former)
	for i := range names {
		names[i] = r.Name(names[i])
	}
	return names
}

// Schema returns a schema whose columns have their present names.
func (r Renames) Schema(former *arrow.Schema) *arrow.Schema {
	if len(r) == 0 {
		return former
	}
	fields := former.Fields()
	for i := range fields {
		fields[i].Name = r.Name(fields[i].Name)
	}
	return arrow.NewSchema(fields, nil)
}

// Rows returns the same rows under the present names of their columns.
func (r Renames) Rows(former arrow.RecordBatch) arrow.RecordBatch {
	return array.NewRecordBatch(r.Schema(former.Schema()), former.Columns(), former.NumRows())
}
