package filter

import (
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"

	"github.com/tidemark-io/tidemark/internal/base/nearest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// column is a column, a field of a struct or the value for a key of a map, with the names that the schema has.
type column struct {
	path []string
	domain
	extension string // the name of the extension type that the column stores, if any
	isInMap   bool
}

func (c column) name() string { return strings.Join(c.path, ".") }

// statsIn does not ask about the values of a map, since statistics do not tell its keys apart.
func (c column) statsIn(stats func(path []string) Stats) Stats {
	if c.isInMap {
		return Stats{}
	}
	return stats(c.path)
}

// resolve finds an operand's column. A name matches exactly, or else in another case if only one does. A key matches only exactly.
func resolve(o operand, schema *arrow.Schema) (column, error) {
	var c column
	fields := schema.Fields()
	for i, name := range o.path {
		if parent, isMap := c.dataType.(*arrow.MapType); isMap && !isBinary(parent.KeyType()) {
			fields = []arrow.Field{parent.ItemField()}
			fields[0].Name = name
			c.isInMap = true
		} else if i > 0 {
			parent, isStruct := c.dataType.(*arrow.StructType)
			if _, isList := c.dataType.(*arrow.ListType); isList {
				return c, errorAt(o.at, "column %q is a list, so test the field %.80q of its items with list_contains", c.name(), name)
			}
			if !isStruct {
				return c, errorAt(o.at, "column %q is not a struct or a map with keys of text, so it has no field %.80q", c.name(), name)
			}
			fields = parent.Fields()
		}
		at := slices.IndexFunc(fields, func(f arrow.Field) bool { return f.Name == name })
		if at < 0 {
			at = onlyIndex(fields, func(f arrow.Field) bool { return strings.EqualFold(f.Name, name) })
		}
		if at < 0 {
			return c, unknownColumn(o, c.path, name, fields)
		}
		c = column{append(c.path, fields[at].Name), domainOf(fields[at].Type), arrowcast.ExtensionName(fields[at]), c.isInMap}
	}
	return c, nil
}

// onlyIndex returns -1 unless exactly one field matches.
func onlyIndex(fields []arrow.Field, matches func(arrow.Field) bool) int {
	at := slices.IndexFunc(fields, matches)
	if slices.ContainsFunc(fields[at+1:], matches) {
		return -1
	}
	return at
}

func unknownColumn(o operand, parents []string, name string, fields []arrow.Field) error {
	const maxCompared = 200 // bytes
	names := make([]string, len(fields))
	for i, f := range fields {
		names[i] = f.Name
	}
	within := func(name string) string { return strings.Join(append(slices.Clone(parents), name), ".") }
	if whole := strings.Join(o.path, "."); len(parents) == 0 && slices.Contains(names, whole) {
		return errorAt(o.at, "there is no column %.80q; write %s in double quotes", name, whole)
	}
	if near := nearest.Name(name[:min(len(name), maxCompared)], names); near != "" {
		return errorAt(o.at, "there is no column %.80q; did you mean %q?", within(name), within(near))
	}
	return errorAt(o.at, "there is no column %.80q; if it is text, put it in single quotes", within(name))
}

// arrays returns the structs and maps around the column, and last the column itself.
func (c column) arrays(rows arrow.RecordBatch) []arrow.Array {
	arrays := []arrow.Array{rows.Column(rows.Schema().FieldIndices(c.path[0])[0])}
	for i, name := range c.path[1:] {
		if parent, isMap := arrays[i].(*array.Map); isMap {
			arrays = append(arrays, valuesFor(parent, name))
			continue
		}
		parent := arrays[i].(*array.Struct)
		at, _ := parent.DataType().(*arrow.StructType).FieldIdx(name)
		arrays = append(arrays, parent.Field(at))
	}
	return arrays
}

// valuesFor returns the value that each row has for a key, or null.
func valuesFor(maps *array.Map, key string) arrow.Array {
	keys := maps.Keys().(array.StringLike)
	positions := slices.Repeat([]int32{-1}, maps.Len())
	for row := range positions {
		start, end := maps.ValueOffsets(row)
		for at := start; at < end && positions[row] < 0 && maps.IsValid(row); at++ {
			if keys.Value(int(at)) == key {
				positions[row] = int32(at)
			}
		}
	}
	items := maps.Items()
	schema := arrow.NewSchema([]arrow.Field{{Type: items.DataType(), Nullable: true}}, nil)
	values, err := arrowcast.Take(array.NewRecordBatch(schema, []arrow.Array{items}, int64(items.Len())), positions)
	if err != nil { // a part of a column has its type, and is no larger
		panic(err)
	}
	return values.Column(0)
}

// present returns the column, and keeps the selected rows in which neither it nor a struct around it is null.
func (c column) present(rows arrow.RecordBatch, selected []int32) (arrow.Array, []int32) {
	arrays := c.arrays(rows)
	for _, a := range arrays {
		selected = withoutNulls(a, selected)
	}
	return arrays[len(arrays)-1], selected
}

func withoutNulls(a arrow.Array, selected []int32) []int32 {
	if union, ok := a.(*array.SparseUnion); ok { // which has no nulls of its own
		return keep(selected, func(row int) bool { return len(withoutNulls(union.Field(union.ChildID(row)), []int32{int32(row)})) > 0 })
	}
	switch a.NullN() {
	case 0:
		return selected
	case a.Len():
		return selected[:0]
	}
	validity, offset := a.NullBitmapBytes(), a.Data().Offset()
	return keep(selected, func(row int) bool { return bitutil.BitIsSet(validity, offset+row) })
}

// keep removes the rows that do not match, in place.
func keep(selected []int32, matches func(row int) bool) []int32 {
	n := 0
	for _, row := range selected {
		selected[n] = row
		if matches(int(row)) {
			n++
		}
	}
	return selected[:n]
}
