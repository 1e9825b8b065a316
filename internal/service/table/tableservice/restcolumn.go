package tableservice

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/formernames"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// RestChanges says what has become of the names in a table's column _rest. An ingestion of JSON puts a value that does not fit its
// column there, under the name that the column has then. Dropping or renaming the column does not change that member.
type RestChanges formernames.Names

// RestChangesOf returns the drops and renames of a table's columns and fields, followed by those of a reshape, which may be zero.
func RestChangesOf(t *tablecatalog.Table, shape protocol.Reshape) RestChanges {
	return RestChanges(formernames.History{Versions: t.Versions, Predecessors: t.Lifecycle.Predecessors}.After(shape))
}

// dropped returns the sorted paths, such as "address.city", of the dropped columns and fields.
func (c RestChanges) dropped() (paths []string) {
	for _, path := range formernames.Names(c).Dropped() {
		if !slices.Contains(path, formernames.AnyKey) { // which Apply does not follow
			paths = append(paths, strings.Join(path, "."))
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
		isTaken[m.name] = !changes || (!change.IsDropped && change.Name == m.name)
	}
	var kept [][]byte
	for _, m := range members {
		change, changes := c[m.name]
		if !isObject {
			change, changes = formernames.Change{Fields: formernames.Names(c)}, false
		}
		value, lostFields := RestChanges(change.Fields).Apply(m.value)
		hadDropped = hadDropped || change.IsDropped || lostFields
		if change.IsDropped || (isObject && lostFields && string(value) == "{}") {
			continue
		}
		if changes && !isTaken[change.Name] {
			isTaken[change.Name] = true
			m.prefix = append(flightrpc.JSON(change.Name), ':')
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
