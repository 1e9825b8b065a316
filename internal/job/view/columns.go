package view

import (
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// columnHashes stand for the columns that a query reads. An alteration changes those without a change in the log.
type columnHashes struct {
	// Values changes when rows that exist get other values.
	Values uint64 `json:"values"`
	// Types also changes when a struct gains a field. The next round finds out whether the query's result depends on that.
	Types uint64 `json:"types"`
}

func hashColumns(t *tablecatalog.Table, names []string) columnHashes {
	return hashVersion(t, len(t.Versions)-1, names)
}

func hashVersion(t *tablecatalog.Table, number int, names []string) columnHashes {
	values, types := fnv.New64a(), fnv.New64a()
	version := t.Versions[number]
	for _, name := range names {
		for _, i := range version.Schema.FieldIndices(name) {
			id, kind := version.Fields[i], version.Schema.Field(i).Type
			shape := kind.String()
			_, _ = fmt.Fprint(types, shape)
			if _, isNested := kind.(arrow.NestedType); isNested { // the fields that it gains without a default change no value
				shape = fmt.Sprint(lastFieldChange(t.Versions[:number+1], id))
			}
			_, _ = fmt.Fprintf(values, "%q %d %s;", name, id, shape)
		}
	}
	return columnHashes{Values: values.Sum64(), Types: types.Sum64()}
}

// lastFieldChange returns the last schema version in which a field of a nested column was dropped, renamed, widened or added
// with a default, or 0.
func lastFieldChange(versions []arrowcast.Version, column int32) int16 {
	var changed int16
	var before map[string]bool
	for _, version := range versions {
		fields := map[string]bool{}
		if i := slices.Index(version.Fields, column); i >= 0 {
			addFields(fields, version, column, version.Schema.Field(i).Type)
			if len(before) > 0 && version.At([]int{i}).Fills(versions[version.ID-1]) {
				changed = version.ID
			}
		}
		for field := range before {
			if !fields[field] {
				changed = version.ID
			}
		}
		before = fields
	}
	return changed
}

// addFields adds the id, the name and the type of each field within a parent, at any depth.
func addFields(fields map[string]bool, version arrowcast.Version, parent int32, kind arrow.DataType) {
	for i, child := range arrowcast.Children(kind) {
		id := int32(-1) // then its name stands for it
		if ids := version.Nested[parent]; i < len(ids) {
			id = ids[i]
		}
		if kind.ID() != arrow.STRUCT {
			child.Name = ""
		}
		shape := child.Type.String()
		if _, isNested := child.Type.(arrow.NestedType); isNested {
			shape = ""
		}
		fields[fmt.Sprintf("%d %q %s", id, child.Name, shape)] = true
		addFields(fields, version, id, child.Type)
	}
}

// versionWith returns the last schema version in which some columns had the values of a hash, or -1.
func versionWith(t *tablecatalog.Table, names []string, hashes columnHashes) int {
	version := len(t.Versions) - 1
	for version >= 0 && hashVersion(t, version, names).Values != hashes.Values {
		version--
	}
	return version
}

// keepsValues reports whether some columns and their fields still stand for the values that they did at a hash, perhaps in wider types.
// That is not so for a name that was dropped and added again, or has gone to another column.
func keepsValues(t *tablecatalog.Table, names []string, hashes columnHashes) bool {
	version := versionWith(t, names, hashes)
	if version < 0 {
		return false
	}
	now := idsByPath(t.Newest(), names)
	for path, id := range idsByPath(t.Versions[version], names) {
		if other, exists := now[path]; exists && other != id {
			return false
		}
	}
	return true
}

// idsByPath returns the ids of some columns, and of the fields within them.
func idsByPath(version arrowcast.Version, names []string) map[string]int32 {
	ids := map[string]int32{}
	var add func(path string, id int32, kind arrow.DataType)
	add = func(path string, id int32, kind arrow.DataType) {
		ids[path] = id
		children := arrowcast.Children(kind)
		for i, child := range version.Nested[id][:min(len(version.Nested[id]), len(children))] {
			add(fmt.Sprintf("%s.%q", path, children[i].Name), child, children[i].Type)
		}
	}
	for _, name := range names {
		for _, i := range version.Schema.FieldIndices(name) {
			add(fmt.Sprintf("%q", name), version.Fields[i], version.Schema.Field(i).Type)
		}
	}
	return ids
}
