package tableservice

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
)

// An ingestion of JSON puts the values that do not fit a column into the column _rest, under that column's name. So dropping a
// column does not drop all of its values.

// DroppedFields returns the sorted paths, such as "address.city", of the columns and fields that a table has lost, under all the
// names that they had. It counts the columns in drop as lost, and leaves out any other path that the schema next has.
func DroppedFields(t *tablecatalog.Table, drop []string, next *arrow.Schema) []string {
	kept := map[int32]bool{}
	eachField(t.Newest(), func(path string, id int32) bool {
		kept[id] = !slices.Contains(drop, path)
		return kept[id]
	})
	dropped := map[string]bool{}
	for _, v := range t.Versions {
		eachField(v, func(path string, id int32) bool {
			if !kept[id] {
				dropped[path] = true
			}
			return kept[id]
		})
	}
	for _, p := range slices.Backward(t.Lifecycle.Predecessors) {
		for former, name := range p.Renamed {
			if dropped[name] {
				dropped[former] = true
			}
		}
	}
	eachField(arrowcast.Version{Schema: next, Fields: make([]int32, next.NumFields())}, func(path string, _ int32) bool {
		if !slices.Contains(drop, path) {
			delete(dropped, path)
		}
		return true
	})
	return slices.Sorted(maps.Keys(dropped))
}

// eachField visits the columns, and the fields of structs within those for which visit is true. A field without an id has its parent's.
func eachField(v arrowcast.Version, visit func(path string, id int32) bool) {
	var within func(path string, id int32, t arrow.DataType)
	within = func(path string, id int32, t arrow.DataType) {
		if t.ID() == arrow.MAP {
			return
		}
		for i, child := range arrowcast.Children(t) {
			childID := id
			if ids := v.Nested[id]; i < len(ids) {
				childID = ids[i]
			}
			if t.ID() != arrow.STRUCT {
				within(path, childID, child.Type)
			} else if visit(path+"."+child.Name, childID) {
				within(path+"."+child.Name, childID, child.Type)
			}
		}
	}
	for i, f := range v.Schema.Fields() {
		if visit(f.Name, v.Fields[i]) {
			within(f.Name, v.Fields[i], f.Type)
		}
	}
}

// RestWithout returns a value of _rest without the members at some paths, also within arrays, and whether it had any. What stays
// is not reformatted. The result is empty if nothing stays.
func RestWithout(rest string, paths []string) (_ string, changed bool) {
	text, changed := withoutMembers([]byte(rest), paths)
	if changed && string(text) == "{}" {
		return "", true
	}
	return string(text), changed
}

// withoutMembers returns text as it is unless that is a JSON object or array.
func withoutMembers(text []byte, paths []string) (_ []byte, changed bool) {
	if len(paths) == 0 {
		return text, false
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	opening, _ := decoder.Token()
	isObject := opening == json.Delim('{')
	if !isObject && opening != json.Delim('[') {
		return text, false
	}
	var items [][]byte
	for decoder.More() {
		var name []byte // as it is written, with its colon
		inner := paths
		isDropped := false
		if isObject {
			from := decoder.InputOffset()
			token, _ := decoder.Token()
			key, isKey := token.(string)
			if !isKey {
				return text, false
			}
			name = slices.Concat(bytes.TrimLeft(text[from:decoder.InputOffset()], ", \t\r\n"), []byte(":"))
			isDropped = slices.Contains(paths, key)
			inner = pathsWithin(paths, key)
		}
		var value json.RawMessage
		if decoder.Decode(&value) != nil {
			return text, false
		}
		kept, isChanged := withoutMembers(value, inner)
		changed = changed || isDropped || isChanged
		isEmptied := isObject && isChanged && string(kept) == "{}"
		if !isDropped && !isEmptied {
			items = append(items, append(name, kept...))
		}
	}
	switch {
	case !changed:
		return text, false
	case isObject:
		return slices.Concat([]byte("{"), bytes.Join(items, []byte(",")), []byte("}")), true
	}
	return slices.Concat([]byte("["), bytes.Join(items, []byte(",")), []byte("]")), true
}

func pathsWithin(paths []string, key string) (inner []string) {
	for _, path := range paths {
		if rest, isWithin := strings.CutPrefix(path, key+"."); isWithin {
			inner = append(inner, rest)
		}
	}
	return inner
}
