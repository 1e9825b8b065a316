package convert

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// noValue is the position for which [arrowcast.Take] gives a null.
const noValue = -1

// rows reshapes decoded rows.
func (r *reshaping) rows(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	data, err := r.fields(asStruct(rows))
	if err != nil {
		return nil, err
	}
	return asRows(data), nil
}

// events reshapes the rows within Debezium events that were decoded whole.
func (r *reshaping) events(events arrow.RecordBatch) (arrow.RecordBatch, error) {
	if !hasEnvelope(events) {
		return r.rows(events)
	}
	all := asStruct(events)
	fields := events.Schema().Fields()
	children := slices.Clone(all.Children())
	for i, f := range fields {
		var err error
		switch {
		case f.Name != memberBefore && f.Name != memberAfter:
		case f.Type.ID() == arrow.STRUCT:
			children[i], err = r.fields(children[i])
		case f.Type.ID() == arrow.STRING:
			children[i], err = mapTexts(array.NewStringData(children[i]), r.object)
		}
		if err != nil {
			return nil, err
		}
		fields[i].Type = children[i].DataType()
	}
	return asRows(withChildren(all, fields, children)), nil
}

// fields reshapes a struct that stands for rows, and is no slice of another.
func (r *reshaping) fields(original arrow.ArrayData) (arrow.ArrayData, error) {
	r.excludesFromAllKeys = r.excludesFromAllKeys || r.excluded.namesKeyOfMap(original.DataType())
	kept, err := r.excluded.fromStruct(original)
	if err != nil {
		return nil, err
	}
	fields := slices.Clone(storedChildren(kept.DataType()))
	children := slices.Clone(kept.Children())
	for _, copied := range r.copies {
		if slices.ContainsFunc(fields, func(f arrow.Field) bool { return f.Name == copied.name }) {
			return nil, errOwnField(copied.name)
		}
		f, values, err := valuesAt(array.MakeFromData(original), copied.path)
		if err != nil {
			return nil, err
		}
		data, err := copied.excluded.fromValues(values.Data())
		if err != nil {
			return nil, err
		}
		if data != nil && data.DataType().ID() != arrow.NULL && (!copied.onlyNested || arrow.IsNested(data.DataType().ID())) {
			f = arrow.Field{Name: copied.name, Type: data.DataType(), Nullable: true, Metadata: f.Metadata}
			fields = append(fields, arrowcast.WithDefault(f, copiedDefault(original.DataType(), copied.path)))
			children = append(children, data)
		}
	}
	return renameFields(r.renamed, withChildren(kept, fields, children)), nil
}

// fromValues returns values without the excluded fields, or nil if they have no others.
func (e exclusions) fromValues(data arrow.ArrayData) (arrow.ArrayData, error) {
	if len(e) == 0 {
		return data, nil
	}
	switch data.DataType().ID() {
	case arrow.STRUCT:
		kept, err := e.fromStruct(data)
		if err != nil || (len(kept.Children()) == 0 && len(data.Children()) > 0) {
			return nil, err
		}
		return kept, nil
	case arrow.LIST:
		items, err := e.fromValues(data.Children()[0])
		if items == nil {
			return nil, err
		}
		return withChild(data, 0, items), nil
	case arrow.MAP:
		return e.fromMap(array.NewMapData(data))
	case arrow.STRING:
		return mapTexts(array.NewStringData(data), func(text []byte) ([]byte, error) {
			kept, _, err := e.fromJSON(text, 0)
			return kept, err
		})
	}
	return data, nil
}

func (e exclusions) fromStruct(data arrow.ArrayData) (arrow.ArrayData, error) {
	var fields []arrow.Field
	var children []arrow.ArrayData
	for i, f := range storedChildren(data.DataType()) {
		within, excluded := e.field(f.Name)
		if excluded {
			continue
		}
		child, err := within.fromValues(data.Children()[i])
		if err != nil {
			return nil, err
		}
		if child != nil {
			f.Type = child.DataType()
			fields = append(fields, f)
			children = append(children, child)
		}
	}
	return withChildren(data, fields, children), nil
}

// fromMap leaves out the entries with excluded keys. The values have one type, so a field that is excluded for one key is so for all.
func (e exclusions) fromMap(maps *array.Map) (arrow.ArrayData, error) {
	var kept []int32
	offsets := make([]int32, maps.Data().Offset()+1, maps.Data().Offset()+maps.Len()+1)
	for row := range maps.Len() {
		for at, end := maps.ValueOffsets(row); at < end; at++ {
			if _, excluded := e.field(keyText(maps, at)); !excluded {
				kept = append(kept, int32(at))
			}
		}
		offsets = append(offsets, int32(len(kept)))
	}
	entries, err := takeValues(maps.ListValues(), kept)
	if err != nil {
		return nil, err
	}
	items, err := e.everyField().fromValues(entries.Data().Children()[1])
	if items == nil {
		return nil, err
	}
	data := maps.Data()
	buffers := []*memory.Buffer{data.Buffers()[0], memory.NewBufferBytes(arrow.Int32Traits.CastToBytes(offsets))}
	shorter := array.NewData(data.DataType(), data.Len(), buffers, data.Children(), data.NullN(), data.Offset())
	return withChild(shorter, 0, withChild(entries.Data(), 1, items)), nil
}

// namesKeyOfMap reports whether a path leads through one key of a map, for which [exclusions.fromMap] leaves out more than it says.
func (e exclusions) namesKeyOfMap(t arrow.DataType) bool {
	if len(e) == 0 {
		return false
	}
	switch t := t.(type) {
	case *arrow.StructType:
		return slices.ContainsFunc(t.Fields(), func(f arrow.Field) bool {
			within, excluded := e.field(f.Name)
			return !excluded && within.namesKeyOfMap(f.Type)
		})
	case *arrow.ListType:
		return e.namesKeyOfMap(t.Elem())
	case *arrow.MapType:
		namesKey := func(path []step) bool { return len(path) > 1 && !path[0].wildcard }
		return slices.ContainsFunc(e, namesKey) || e.everyField().namesKeyOfMap(t.ItemType())
	}
	return false
}

func keyText(maps *array.Map, entry int64) string {
	return string(arrowtext.AppendText(nil, maps.Keys(), int(entry)))
}

// withChild returns a struct, list or map with one child array replaced.
func withChild(data arrow.ArrayData, at int, child arrow.ArrayData) arrow.ArrayData {
	fields := slices.Clone(storedChildren(data.DataType()))
	children := slices.Clone(data.Children())
	fields[at].Type = child.DataType()
	children[at] = child
	return withChildren(data, fields, children)
}

// mapTexts applies f to each text that is not null. A result of nil is null.
func mapTexts(texts *array.String, f func([]byte) ([]byte, error)) (arrow.ArrayData, error) {
	results := array.NewStringBuilder(memory.DefaultAllocator)
	results.Reserve(texts.Len())
	text := []byte{}
	for i := range texts.Len() {
		if texts.IsNull(i) {
			results.AppendNull()
			continue
		}
		text = append(text[:0], texts.Value(i)...)
		result, err := f(text)
		if err != nil {
			return nil, err
		}
		appendBytes(results.BinaryBuilder, result)
	}
	return results.NewArray().Data(), nil
}

func takeValues(values arrow.Array, positions []int32) (arrow.Array, error) {
	schema := arrow.NewSchema([]arrow.Field{{Name: "values", Type: values.DataType(), Nullable: true}}, nil)
	taken, err := arrowcast.Take(array.NewRecordBatch(schema, []arrow.Array{values}, int64(values.Len())), positions)
	if err != nil {
		return nil, err
	}
	return taken.Column(0), nil
}

// valuesAt returns the field at a path, and its value in each row. The values are of the type null if there is no such field. A
// path leads through structs, maps, and strings that hold JSON, whose fields it gives as text.
func valuesAt(values arrow.Array, path []string) (f arrow.Field, _ arrow.Array, err error) {
	for i, name := range path {
		switch parent := values.(type) {
		case *array.Struct:
			f, values, err = structField(parent, name)
		case *array.Map:
			f = parent.DataType().(*arrow.MapType).ItemField()
			values, err = mapItems(parent, name)
		case *array.String:
			values, err = textsAt(parent, path[i:])
			return arrow.Field{}, values, err
		default:
			return arrow.Field{}, array.NewNull(values.Len()), nil
		}
		if err != nil {
			return f, nil, err
		}
	}
	return f, values, nil
}

func structField(parent *array.Struct, name string) (arrow.Field, arrow.Array, error) {
	fields := parent.DataType().(*arrow.StructType)
	at, found := fields.FieldIdx(name)
	if !found {
		return arrow.Field{}, array.NewNull(parent.Len()), nil
	}
	if parent.NullN() == 0 {
		return fields.Field(at), parent.Field(at), nil
	}
	positions := sequence(parent.Len())
	for row := range positions {
		if parent.IsNull(row) {
			positions[row] = noValue
		}
	}
	values, err := takeValues(parent.Field(at), positions)
	return fields.Field(at), values, err
}

// mapItems takes Debezium's placeholder, which is a map of one entry, for the value of every key.
func mapItems(maps *array.Map, key string) (arrow.Array, error) {
	positions := slices.Repeat([]int32{noValue}, maps.Len())
	for row := range positions {
		for at, end := maps.ValueOffsets(row); at < end && maps.IsValid(row); at++ {
			if have := keyText(maps, at); have == key || have == unavailable {
				positions[row] = int32(at)
			}
		}
	}
	return takeValues(maps.Items(), positions)
}

func textsAt(texts *array.String, path []string) (arrow.Array, error) {
	data, err := mapTexts(texts, func(text []byte) ([]byte, error) {
		if string(text) == unavailable {
			return text, nil
		}
		value := jsonAt(text, path)
		if content, isString := unquote(string(value)); isString {
			return []byte(content), nil
		}
		return value, nil
	})
	if err != nil {
		return nil, err
	}
	return array.MakeFromData(data), nil
}
