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

// Identity names a table, and its place among the tables that rebuilds put in each other's place. See [protocol.Table].
// If Lineage is 0, only the ID is known.
type Identity struct {
	ID, Lineage uint64
	Generation  int64
}

// Lineage is what a table knows of those that it has replaced.
type Lineage struct {
	Identity
	Predecessors []protocol.Predecessor
}

// LineageOf returns the lineage in a table's description.
func LineageOf(t *protocol.Table) Lineage {
	return Lineage{ID: t.ID, Lineage: t.Lineage, Generation: t.Generation, Predecessors: t.Predecessors}
}

// Since returns the listed predecessors from a former table on. It returns false unless the table has replaced that one.
func (l Lineage) Since(former Identity) ([]protocol.Predecessor, bool) {
	at := slices.IndexFunc(l.Predecessors, func(p protocol.Predecessor) bool { return p.ID == former.ID })
	if at < 0 && former.Lineage != 0 && former.Lineage == l.Lineage {
		at = slices.IndexFunc(l.Predecessors, func(p protocol.Predecessor) bool { return p.Generation >= former.Generation })
	}
	if at < 0 {
		return nil, false
	}
	return l.Predecessors[at:], true
}

// HasReplaced reports whether the table has taken the place of a former one, through any number of rebuilds.
func (l Lineage) HasReplaced(former Identity) bool {
	_, has := l.Since(former)
	return has
}

// RenamesSince returns how rebuilds have renamed the columns of a former table. It returns false unless the table has replaced that one.
func (l Lineage) RenamesSince(former Identity) (Renames, bool) {
	replaced, has := l.Since(former)
	var all Renames
	for _, p := range replaced {
		all = all.Then(p.Renamed)
	}
	return all, has
}

// IsCopyOf reports whether the table has replaced a former one, and each rebuild since has copied rows, rather than got them from a job.
func (l Lineage) IsCopyOf(former Identity) bool {
	replaced, has := l.Since(former)
	return has && !slices.ContainsFunc(replaced, func(p protocol.Predecessor) bool { return p.Source == 0 })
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
