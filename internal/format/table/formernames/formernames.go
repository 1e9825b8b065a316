// Package formernames says what has become of the names that a table's columns, and the fields of its structs, have had.
package formernames

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Names has the columns, or the fields of one struct, that were renamed or dropped, or have such fields, by their former names. Its
// JSON is stored. It is shared, and must not be changed.
type Names map[string]Change

// AnyKey stands in [Names] for each key of a map, whose values have fields.
const AnyKey = "\x00"

// Change is what has become of a name.
type Change struct {
	IsDropped bool `json:"dropped,omitempty"`
	// Name is the present one, and Fields are the fields of a struct or a list of structs.
	Name   string `json:"name,omitempty"`
	Fields Names  `json:"fields,omitempty"`
}

// History is what a table knows of its columns.
type History struct {
	// Versions begin with the last rebuild. There is at least one.
	Versions []arrowcast.Version
	// Inherited is the result of [History.After] for that rebuild, or nil.
	Inherited    Names
	Predecessors []protocol.Predecessor
}

// namedField is a column, or a field of a struct.
type namedField struct {
	name   string
	id     int32
	fields []namedField
}

// After returns the drops and renames of the history, followed by those of a reshape, which may be zero. A name that several
// columns have had belongs to the latest of them.
func (h History) After(shape protocol.Reshape) Names {
	var history [][]namedField
	for _, v := range h.Versions {
		history = append(history, namedColumns(v))
	}
	all := changesIn(history, h.Inherited)
	for _, p := range slices.Backward(h.Predecessors) {
		for former, name := range p.Renamed {
			change, isKnown := all[name]
			if _, isReused := all[former]; isKnown && !isReused {
				all[former] = change
			}
		}
	}
	all.drop(shape.Drop, "")
	for former, change := range all {
		change.Name = routing.Renames(shape.Rename).Name(change.Name)
		all[former] = change
	}
	var added []namedField
	for _, schema := range []*arrow.Schema{shape.Add.Schema, shape.Types.Schema} {
		if schema != nil {
			added = append(added, namedColumns(arrowcast.Positional(schema))...)
		}
	}
	return all.effective(slices.DeleteFunc(added, func(f namedField) bool { return slices.Contains(shape.Drop, f.name) }))
}

// drop marks the columns and fields with some present paths, such as "address.city". The paths of n begin with prefix.
func (n Names) drop(paths []string, prefix string) {
	for former, change := range n {
		change.IsDropped = change.IsDropped || slices.Contains(paths, prefix+change.Name)
		change.Fields.drop(paths, prefix+change.Name+".")
		n[former] = change
	}
}

func namedColumns(v arrowcast.Version) (columns []namedField) {
	for i, f := range v.Schema.Fields() {
		columns = append(columns, namedField{name: f.Name, id: v.Fields[i], fields: namedFields(v, v.Fields[i], f.Type)})
	}
	return columns
}

// namedFields returns those of a struct, also within lists. A map has [AnyKey] as its only one.
func namedFields(v arrowcast.Version, id int32, t arrow.DataType) (fields []namedField) {
	for i, child := range arrowcast.Children(t) {
		childID := int32(-1 - i) // without ids, fields are matched by position
		if ids := v.Nested[id]; i < len(ids) {
			childID = ids[i]
		}
		within := namedFields(v, childID, child.Type)
		switch {
		case t.ID() == arrow.STRUCT:
			fields = append(fields, namedField{name: child.Name, id: childID, fields: within})
		case t.ID() != arrow.MAP:
			return within
		case i > 0 && len(within) > 0: // the first child is the key
			return []namedField{{name: AnyKey, id: childID, fields: within}}
		}
	}
	return fields
}

// changesIn takes the columns, or the fields of one struct, in each version, and what had become of the names before the first.
// The result also has the names that have not changed.
func changesIn(history [][]namedField, inherited Names) Names {
	within := map[int32][][]namedField{}
	for _, f := range slices.Concat(history...) {
		within[f.id] = append(within[f.id], f.fields)
	}
	firstIDs := map[string]int32{}
	for _, f := range history[0] {
		firstIDs[f.name] = f.id
	}
	inheritedWithin := map[int32]Names{}
	for _, change := range inherited {
		if id, found := firstIDs[change.Name]; found && !change.IsDropped {
			inheritedWithin[id] = change.Fields
		}
	}
	present := map[int32]Change{}
	for _, f := range history[len(history)-1] {
		change := Change{Name: f.name}
		if len(f.fields) > 0 { // a struct that has become text has lost no field
			change.Fields = changesIn(within[f.id], inheritedWithin[f.id])
		}
		present[f.id] = change
	}
	changeOf := func(id int32) Change {
		change, isKept := present[id]
		change.IsDropped = !isKept
		return change
	}
	all := Names{}
	for former, change := range inherited {
		if change.IsDropped {
			all[former] = change
		} else if id, found := firstIDs[change.Name]; found {
			all[former] = changeOf(id)
		}
	}
	for _, f := range slices.Concat(history...) {
		all[f.name] = changeOf(f.id)
	}
	return all
}

// effective leaves out the names that stay as they are, and the dropped ones that are added again.
func (n Names) effective(added []namedField) Names {
	find := func(name string) (namedField, bool) {
		if at := slices.IndexFunc(added, func(f namedField) bool { return f.name == name }); at >= 0 {
			return added[at], true
		}
		return namedField{}, false
	}
	left := Names{}
	for former, change := range n {
		if change.IsDropped {
			if _, isBack := find(former); !isBack {
				left[former] = Change{IsDropped: true}
			}
			continue
		}
		next, _ := find(change.Name)
		change.Fields = change.Fields.effective(next.fields)
		if change.Name != former || len(change.Fields) > 0 {
			left[former] = change
		}
	}
	return left
}

// Within returns names whose JSON has at most some bytes. It forgets the longest first, which are the likeliest to be generated ones.
func (n Names) Within(maxBytes int) Names {
	for len(n) > 0 {
		text, _ := json.Marshal(n) // plain structs
		if len(text) <= maxBytes {
			break
		}
		n = n.shorterThan(n.longest())
	}
	return n
}

// longest returns the length of the longest former name at any depth, apart from those with changed fields.
func (n Names) longest() (length int) {
	for former, change := range n {
		if len(change.Fields) > 0 {
			length = max(length, change.Fields.longest())
		} else {
			length = max(length, len(former))
		}
	}
	return length
}

// shorterThan keeps a column of any name for as long as it keeps one of its fields.
func (n Names) shorterThan(length int) Names {
	kept := Names{}
	for former, change := range n {
		change.Fields = change.Fields.shorterThan(length)
		hasChanged := change.IsDropped || change.Name != former
		if len(change.Fields) > 0 || (hasChanged && len(former) < length) {
			kept[former] = change
		}
	}
	return kept
}

// Renamed returns the present names of the columns that have had others, by those.
func (n Names) Renamed() map[string]string {
	renamed := map[string]string{}
	for former, change := range n {
		if !change.IsDropped && change.Name != former {
			renamed[former] = change.Name
		}
	}
	return renamed
}

// Dropped returns the sorted paths of the dropped columns and fields, under each of the names that they have had.
func (n Names) Dropped() (paths [][]string) {
	for _, former := range slices.Sorted(maps.Keys(n)) {
		if n[former].IsDropped {
			paths = append(paths, []string{former})
		}
		for _, path := range n[former].Fields.Dropped() {
			paths = append(paths, slices.Concat([]string{former}, path))
		}
	}
	return paths
}

// Of returns what has become of a field, or of the value under a key of a map. It returns false if nothing has changed.
func (n Names) Of(name string) (Change, bool) {
	if values, isMap := n[AnyKey]; isMap {
		return Change{Name: name, Fields: values.Fields}, true
	}
	change, changes := n[name]
	return change, changes
}

// Path returns a path with the present names.
func (n Names) Path(former []string) []string {
	path := slices.Clone(former)
	for i, name := range former {
		change, changes := n.Of(name)
		if !changes || change.IsDropped {
			break
		}
		path[i] = change.Name
		n = change.Fields
	}
	return path
}

// Equal reports whether two have the same changes.
func (n Names) Equal(other Names) bool {
	return maps.EqualFunc(n, other, func(a, b Change) bool {
		return a.IsDropped == b.IsDropped && a.Name == b.Name && a.Fields.Equal(b.Fields)
	})
}
