package tableservice

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// RestChanges says what has become of the names in a table's column _rest. An ingestion of JSON puts a value that does not fit its
// column there, under the name that the column has then. Dropping or renaming the column does not change that member.
type RestChanges map[string]restChange

type restChange struct {
	isDropped bool
	// name is the present one, and fields are the fields of a struct or a list of structs.
	name   string
	fields RestChanges
}

// namedField is a column, or a field of a struct.
type namedField struct {
	name   string
	id     int32
	fields []namedField
}

// RestChangesOf returns the drops and renames of a table's columns and fields, followed by those of a reshape, which may be zero.
// A name that several columns have had belongs to the latest of them.
func RestChangesOf(t *tablecatalog.Table, shape protocol.Reshape) RestChanges {
	var history [][]namedField
	for _, v := range t.Versions {
		history = append(history, namedColumns(v))
	}
	all := changesIn(history)
	for _, p := range slices.Backward(t.Lifecycle.Predecessors) {
		for former, name := range p.Renamed {
			change, isKnown := all[name]
			if _, isReused := all[former]; isKnown && !isReused {
				all[former] = change
			}
		}
	}
	all.drop(shape.Drop, "")
	for former, change := range all {
		change.name = routing.Renames(shape.Rename).Name(change.name)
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

// drop marks the columns and fields with some present paths, such as "address.city". The paths of c begin with prefix.
func (c RestChanges) drop(paths []string, prefix string) {
	for former, change := range c {
		change.isDropped = change.isDropped || slices.Contains(paths, prefix+change.name)
		change.fields.drop(paths, prefix+change.name+".")
		c[former] = change
	}
}

func namedColumns(v arrowcast.Version) (columns []namedField) {
	for i, f := range v.Schema.Fields() {
		columns = append(columns, namedField{name: f.Name, id: v.Fields[i], fields: namedFields(v, v.Fields[i], f.Type)})
	}
	return columns
}

// namedFields returns those of a struct, also within lists.
func namedFields(v arrowcast.Version, id int32, t arrow.DataType) (fields []namedField) {
	if t.ID() == arrow.MAP {
		return nil
	}
	for i, child := range arrowcast.Children(t) {
		childID := int32(-1 - i) // without ids, fields are matched by position
		if ids := v.Nested[id]; i < len(ids) {
			childID = ids[i]
		}
		within := namedFields(v, childID, child.Type)
		if t.ID() != arrow.STRUCT {
			return within
		}
		fields = append(fields, namedField{name: child.Name, id: childID, fields: within})
	}
	return fields
}

// changesIn takes the columns, or the fields of one struct, in each version. The result also has the names that have not changed.
func changesIn(history [][]namedField) RestChanges {
	within := map[int32][][]namedField{}
	for _, f := range slices.Concat(history...) {
		within[f.id] = append(within[f.id], f.fields)
	}
	present := map[int32]restChange{}
	for _, f := range history[len(history)-1] {
		change := restChange{name: f.name}
		if len(f.fields) > 0 { // a struct that has become text has lost no field
			change.fields = changesIn(within[f.id])
		}
		present[f.id] = change
	}
	all := RestChanges{}
	for _, f := range slices.Concat(history...) {
		change, isKept := present[f.id]
		change.isDropped = !isKept
		all[f.name] = change
	}
	return all
}

// effective leaves out the names that stay as they are, and the dropped ones that are added again.
func (c RestChanges) effective(added []namedField) RestChanges {
	find := func(name string) (namedField, bool) {
		if at := slices.IndexFunc(added, func(f namedField) bool { return f.name == name }); at >= 0 {
			return added[at], true
		}
		return namedField{}, false
	}
	left := RestChanges{}
	for former, change := range c {
		if change.isDropped {
			if _, isBack := find(former); !isBack {
				left[former] = restChange{isDropped: true}
			}
			continue
		}
		next, _ := find(change.name)
		change.fields = change.fields.effective(next.fields)
		if change.name != former || len(change.fields) > 0 {
			left[former] = change
		}
	}
	return left
}

// Renamed returns the present names of the columns that have had others, by those.
func (c RestChanges) Renamed() map[string]string {
	renamed := map[string]string{}
	for former, change := range c {
		if !change.isDropped && change.name != former {
			renamed[former] = change.name
		}
	}
	return renamed
}

// dropped returns the sorted paths, such as "address.city", of the dropped columns and fields.
func (c RestChanges) dropped() (paths []string) {
	for _, former := range slices.Sorted(maps.Keys(c)) {
		if c[former].isDropped {
			paths = append(paths, former)
		}
		for _, path := range c[former].fields.dropped() {
			paths = append(paths, former+"."+path)
		}
	}
	return paths
}

// Apply returns a value of _rest with the present names and without the dropped members, and whether it had any of those. A member
// keeps its former name if another one has the present. Values are not reformatted. Text that is no JSON object or array stays as it is.
func (c RestChanges) Apply(text []byte) (_ []byte, hadDropped bool) {
	if len(c) == 0 {
		return text, false
	}
	members, isObject, ok := splitJSON(text)
	if !ok {
		return text, false
	}
	isTaken := map[string]bool{}
	for _, m := range members {
		change, changes := c[m.name]
		isTaken[m.name] = !changes || (!change.isDropped && change.name == m.name)
	}
	var kept [][]byte
	for _, m := range members {
		change, changes := c[m.name]
		if !isObject {
			change, changes = restChange{fields: c}, false
		}
		value, lostFields := change.fields.Apply(m.value)
		hadDropped = hadDropped || change.isDropped || lostFields
		if change.isDropped || (isObject && lostFields && string(value) == "{}") {
			continue
		}
		if changes && !isTaken[change.name] {
			isTaken[change.name] = true
			m.prefix = append(flightrpc.JSON(change.name), ':')
		}
		kept = append(kept, slices.Concat(m.prefix, value))
	}
	brackets := []byte("[]")
	if isObject {
		brackets = []byte("{}")
	}
	return slices.Concat(brackets[:1], bytes.Join(kept, []byte(",")), brackets[1:]), hadDropped
}

// ApplyToColumn is [RestChanges.Apply] for the column of text at a position. A value that had only dropped members becomes null.
func (c RestChanges) ApplyToColumn(rows arrow.RecordBatch, at int) arrow.RecordBatch {
	if len(c) == 0 {
		return rows
	}
	texts, isText := rows.Column(at).(*array.String)
	if !isText { // a user's column of that name
		return rows
	}
	kept := array.NewStringBuilder(memory.DefaultAllocator)
	for row := range texts.Len() {
		if texts.IsNull(row) {
			kept.AppendNull()
			continue
		}
		text, hadDropped := c.Apply([]byte(texts.Value(row)))
		if hadDropped && string(text) == "{}" {
			kept.AppendNull()
		} else {
			kept.Append(string(text))
		}
	}
	columns := slices.Clone(rows.Columns())
	columns[at] = kept.NewArray()
	return array.NewRecordBatch(rows.Schema(), columns, rows.NumRows())
}

// jsonMember is one of an object, or an item of an array.
type jsonMember struct {
	name string
	// prefix is the name as it is written, with its colon.
	prefix []byte
	value  json.RawMessage
}

// splitJSON returns false unless text is an object or an array.
func splitJSON(text []byte) (members []jsonMember, isObject, ok bool) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	opening, _ := decoder.Token()
	isObject = opening == json.Delim('{')
	if (!isObject && opening != json.Delim('[')) || !json.Valid(text) {
		return nil, false, false
	}
	for decoder.More() {
		var m jsonMember
		if isObject {
			from := decoder.InputOffset()
			token, _ := decoder.Token() // the text is valid
			m.name, _ = token.(string)
			m.prefix = slices.Concat(bytes.TrimLeft(text[from:decoder.InputOffset()], ", \t\r\n"), []byte(":"))
		}
		if decoder.Decode(&m.value) != nil {
			return nil, false, false
		}
		members = append(members, m)
	}
	return members, isObject, true
}
