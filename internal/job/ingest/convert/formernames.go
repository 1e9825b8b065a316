package convert

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/format/table/formernames"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// SetFormerNames makes the converter leave out the fields whose columns the table has dropped, and store those whose columns it has
// renamed under the present names. A record with different values under both names keeps both fields.
func (c *Converter) SetFormerNames(former formernames.Names) {
	if !former.Equal(c.former) {
		c.former = former
		c.readChoices()
	}
}

// CheckReshape returns an error if a change of a table would remove a column whose name a definition's settings fix.
func CheckReshape(spec protocol.IngestionSpec, shape protocol.Reshape, planned *arrow.Schema) error {
	for _, name := range slices.Concat(shape.Drop, slices.Sorted(maps.Keys(shape.Rename))) {
		isCopy := slices.ContainsFunc(spec.Columns, func(c protocol.IngestionColumn) bool { return c.Name == name })
		part, hasPrefix := strings.CutPrefix(name, includedPrefix)
		var flag string
		switch {
		case planned.HasField(name):
			continue
		case isCopy && slices.Contains(shape.Drop, name):
			flag = "--column"
		case hasPrefix && slices.Contains(spec.Include, part):
			flag = "--include"
		case slices.Contains(spec.KeyColumns, name):
			flag = "--key-columns"
		case spec.Format == protocol.FormatRaw && name == rawColumn:
			flag = "--format"
		default:
			continue
		}
		return fmt.Errorf("its %s would add the column %q again; change that first with 'tidemark ingest alter %s'", flag, name, spec.Name)
	}
	return nil
}

// withoutReserved leaves out the columns that a definition asks for by name, or that it needs.
func withoutReserved(former formernames.Names, spec protocol.IngestionSpec) formernames.Names {
	former = maps.Clone(former)
	for _, name := range slices.Concat(addedColumns(spec), spec.KeyColumns, []string{decode.RestColumn, deletedField}) {
		delete(former, name)
	}
	for _, name := range slices.Concat(spec.Options.PrimaryKey, spec.Options.BucketKey) {
		if former[name].IsDropped { // the options may be those of an earlier table
			delete(former, name)
		}
	}
	return former
}

func droppedPaths(former formernames.Names) (dropped exclusions) {
	for _, path := range former.Dropped() {
		steps := make([]step, len(path))
		for i, name := range path {
			steps[i].name = name
			if name == formernames.AnyKey {
				steps[i] = anyName
			}
		}
		dropped = append(dropped, steps)
	}
	return dropped
}

// onlyRenames returns nil if there are none.
func onlyRenames(former formernames.Names) (renamed formernames.Names) {
	for name, change := range former {
		change.Fields = onlyRenames(change.Fields)
		if change.IsDropped || (change.Name == name && change.Fields == nil) {
			continue
		}
		if renamed == nil {
			renamed = formernames.Names{}
		}
		renamed[name] = change
	}
	return renamed
}

// followRenames lets a condition name a renamed field by either name.
func (c *condition) followRenames(renamed formernames.Names) {
	for i := range c.fields {
		f := &c.fields[i]
		f.inTable = renamed.Path(f.inTable)
		f.inRecord = renamed.Path(f.inRecord)
		f.inRows = renamed.Path(f.inRows)
	}
}

// withFormerNames adds a column for each former name. The decoder then gives that name also to a field that another version of its
// schema calls differently.
func (c *Converter) withFormerNames(to decode.Destination) decode.Destination {
	if len(c.former) == 0 || c.debezium() {
		return to
	}
	to.Columns = withFormerFields(to.Columns, c.former)
	for _, name := range slices.Sorted(maps.Keys(c.former)) {
		if slices.Contains(to.Coarse, c.former[name].Name) {
			to.Coarse = append(to.Coarse, name)
		}
	}
	return to
}

func withFormerFields(present []arrow.Field, former formernames.Names) []arrow.Field {
	fields := slices.Clone(present)
	for _, name := range slices.Sorted(maps.Keys(former)) {
		change := former[name]
		at := slices.IndexFunc(present, func(f arrow.Field) bool { return f.Name == change.Name })
		if change.IsDropped || at < 0 {
			fields = append(fields, arrow.Field{Name: name, Type: arrow.BinaryTypes.String, Nullable: true})
			continue
		}
		fields[at].Type = withFormerFieldsIn(present[at].Type, change.Fields)
		if f := fields[at]; f.Name != name {
			f.Name = name
			fields = append(fields, f)
		}
	}
	return fields
}

func withFormerFieldsIn(t arrow.DataType, former formernames.Names) arrow.DataType {
	children := arrowcast.Children(t)
	switch t.ID() {
	case arrow.STRUCT:
		return arrow.StructOf(withFormerFields(children, former)...)
	case arrow.LIST:
		children[0].Type = withFormerFieldsIn(children[0].Type, former)
		return arrowcast.WithChildren(t, children)
	case arrow.MAP:
		children[1].Type = withFormerFieldsIn(children[1].Type, former[formernames.AnyKey].Fields)
		return arrowcast.WithChildren(t, children)
	}
	return t
}

// namedValue is a member of a JSON object, or a field of a struct with its values.
type namedValue[V any] struct {
	name  string
	value V
}

// renameAll gives the fields of one object or struct their present names. Where both names occur, one value must be null or equal to
// the other. Otherwise they are different fields, and both stay.
func renameAll[V any](renamed formernames.Names, all []namedValue[V], isNull func(V) bool, equal func(a, b V) bool) []namedValue[V] {
	isRedundant := make([]bool, len(all))
	result := slices.Clone(all)
	for i, f := range all {
		change, changes := renamed[f.name]
		if !changes || change.Name == f.name {
			continue
		}
		other := -1
		for at := range result {
			if result[at].name == change.Name && all[at].name != f.name && !isRedundant[at] {
				other = at
			}
		}
		switch {
		case other < 0:
			result[i].name = change.Name
		case isNull(f.value) || equal(f.value, all[other].value):
			isRedundant[i] = true
		case isNull(all[other].value):
			isRedundant[other] = true
			result[i].name = change.Name
		}
	}
	kept := result[:0]
	for i, f := range result {
		if !isRedundant[i] {
			kept = append(kept, f)
		}
	}
	return kept
}

// renameJSON takes an object, or an array of them. It returns any other text as it is.
func renameJSON(renamed formernames.Names, text []byte, depth int) []byte {
	if len(renamed) == 0 || depth > maxExcludedDepth {
		return text
	}
	var items [][]byte
	isArray := elements(text, func(item []byte) bool {
		items = append(items, renameJSON(renamed, item, depth+1))
		return true
	})
	if isArray {
		return fmt.Appendf(nil, "[%s]", bytes.Join(items, []byte(",")))
	}
	type member struct{ spelling, text []byte }
	var all []namedValue[member]
	hasFormerName := false
	isComplete := members(text, func(spelling, value []byte) bool {
		name := memberName(spelling)
		change, changes := renamed.Of(name)
		hasFormerName = hasFormerName || changes
		all = append(all, namedValue[member]{name: name, value: member{spelling: spelling, text: renameJSON(change.Fields, value, depth+1)}})
		return true
	})
	if !isComplete || !hasFormerName {
		return text
	}
	all = renameAll(renamed, all, func(m member) bool { return isNull(m.text) }, func(a, b member) bool { return bytes.Equal(a.text, b.text) })
	object := append(make([]byte, 0, len(text)), '{')
	for _, m := range all {
		spelling := m.value.spelling
		if !isNamed(spelling, m.name) {
			quoted := arrowtext.AppendJSONString(nil, m.name)
			spelling = quoted[1 : len(quoted)-1]
		}
		object = appendMember(object, spelling, m.value.text)
	}
	return append(object, '}')
}

// renameFields is [renameJSON] for a struct, or a list or map of them.
func renameFields(renamed formernames.Names, data arrow.ArrayData) arrow.ArrayData {
	switch id := data.DataType().ID(); {
	case len(renamed) == 0:
		return data
	case id == arrow.LIST:
		return withChild(data, 0, renameFields(renamed, data.Children()[0]))
	case id == arrow.MAP:
		entries := data.Children()[0]
		return withChild(data, 0, withChild(entries, 1, renameFields(renamed[formernames.AnyKey].Fields, entries.Children()[1])))
	case id != arrow.STRUCT:
		return data
	}
	type child struct {
		field  arrow.Field
		values arrow.Array
	}
	var all []namedValue[child]
	for i, f := range storedChildren(data.DataType()) {
		values := array.MakeFromData(renameFields(renamed[f.Name].Fields, data.Children()[i]))
		f.Type = values.DataType()
		all = append(all, namedValue[child]{name: f.Name, value: child{field: f, values: values}})
	}
	isAllNull := func(c child) bool { return c.values.NullN() == c.values.Len() }
	var fields []arrow.Field
	var children []arrow.ArrayData
	for _, c := range renameAll(renamed, all, isAllNull, func(a, b child) bool { return array.Equal(a.values, b.values) }) {
		c.value.field.Name = c.name
		fields = append(fields, c.value.field)
		children = append(children, c.value.values.Data())
	}
	return withChildren(data, fields, children)
}
