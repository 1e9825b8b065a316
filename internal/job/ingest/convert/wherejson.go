package convert

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

// objectTest tests JSON objects without a schema before they are decoded, so that those which do not match neither add columns nor
// fail. Each value gets a type of its own. The result therefore does not depend on the records that were read with it.
type objectTest struct {
	where *condition
	epoch time.Duration
	// declared has the type that a person has given each field in the table, or nil.
	declared []arrow.DataType
	// types numbers those that values have had.
	types []*valueType
	// groups has the objects by the numbers of their fields' types.
	groups map[string]*objectGroup
	count  int32

	key   []byte
	cells []cell
}

// valueType is a type that JSON values are read as.
type valueType struct {
	dataType arrow.DataType
	number   int
	parse    arrowtext.FixedParser // nil unless the values have a fixed width
	// accepted says, by field, whether the condition can test such a value there.
	accepted map[int]bool
}

// cell is a value in the layout of its type. A boolean is its text.
type cell struct {
	valueType *valueType
	data      []byte
}

// objectGroup is objects whose fields have the same types.
type objectGroup struct {
	objects []int32
	records []int32
	types   []arrow.DataType
	values  [][][]byte // by field and object
}

// nestedType stands for any object or array, which a filter can test only for null.
var nestedType = arrow.StructOf()

// newObjectTest takes a table that may be nil.
func newObjectTest(where *condition, table *arrow.Schema, epoch time.Duration) *objectTest {
	t := &objectTest{where: where, epoch: epoch, groups: map[string]*objectGroup{}}
	for _, f := range where.fields {
		t.declared = append(t.declared, declaredType(table, f.inTable))
	}
	return t
}

// declaredType returns nil unless a table, which may be nil, has a declared field of text, numbers or times at a path.
func declaredType(table *arrow.Schema, path []string) arrow.DataType {
	if table == nil {
		return nil
	}
	var t arrow.DataType = arrow.StructOf(table.Fields()...)
	inferred := false
	for _, name := range path {
		parent, isStruct := t.(*arrow.StructType)
		if !isStruct {
			return nil
		}
		f, found := parent.FieldByName(name)
		if !found {
			return nil
		}
		t = f.Type
		inferred = arrowcast.IsInferred(f, inferred)
	}
	if inferred || (t.ID() != arrow.STRING && !arrowtext.IsNumber(t) && !isTemporal(t)) {
		return nil
	}
	return t
}

// add takes the next object, which must be valid JSON.
func (t *objectTest) add(object []byte, record int32) {
	t.key = t.key[:0]
	t.cells = t.cells[:0]
	for i, f := range t.where.fields {
		var text []byte
		if !f.isIncluded {
			text = jsonAt(object, f.inRecord)
		}
		c := t.read(i, text)
		t.cells = append(t.cells, c)
		t.key = binary.AppendUvarint(t.key, uint64(c.valueType.number))
	}
	g := t.groups[string(t.key)]
	if g == nil {
		g = &objectGroup{values: make([][][]byte, len(t.cells))}
		for _, c := range t.cells {
			g.types = append(g.types, c.valueType.dataType)
		}
		t.groups[string(t.key)] = g
	}
	g.objects = append(g.objects, t.count)
	g.records = append(g.records, record)
	for i, c := range t.cells {
		g.values[i] = append(g.values[i], c.data)
	}
	t.count++
}

// read gives a value the first type that holds it and that the condition can test: the declared one, the inferred one, or text.
func (t *objectTest) read(field int, text []byte) cell {
	switch {
	case text == nil:
		return cell{valueType: t.valueType(arrow.Null)}
	case text[0] == '{' || text[0] == '[':
		return t.readNested(field, text)
	}
	v := arrowtext.Value{Kind: arrowtext.JSON}
	var isString bool
	v.Text, isString = unquote(string(text))
	if isString {
		v.Kind = arrowtext.String
	}
	if declared := t.declared[field]; declared != nil {
		if c, ok := t.readAs(field, declared, v); ok {
			return c
		}
	}
	profile := arrowtext.Profile{Exact: true}
	profile.Add(v, 0)
	if c, ok := t.readAs(field, profile.Type(arrowtext.Style{Decimal: '.', KeepStrings: true}), v); ok {
		return c
	}
	return cell{valueType: t.valueType(arrow.BinaryTypes.String), data: []byte(v.Text)}
}

// readNested reads an array as a date or time if the field is declared as one.
func (t *objectTest) readNested(field int, text []byte) cell {
	if declared := t.declared[field]; declared != nil && isTemporal(declared) {
		v := decode.AsISOTime(arrowtext.Value{Text: string(text), Kind: arrowtext.JSON}, declared)
		if c, ok := t.readAs(field, declared, v); ok {
			return c
		}
	}
	return cell{valueType: t.valueType(nestedType)}
}

func (t *objectTest) readAs(field int, dataType arrow.DataType, v arrowtext.Value) (cell, bool) {
	c := cell{valueType: t.valueType(dataType)}
	var err error
	switch {
	case dataType.ID() == arrow.STRING, dataType.ID() == arrow.BOOL:
		c.data = []byte(v.Text)
	case c.valueType.parse == nil:
		return c, false
	default:
		c.data, _, err = c.valueType.parse(nil, v)
	}
	return c, err == nil && t.accepts(field, c.valueType)
}

func (t *objectTest) accepts(field int, vt *valueType) bool {
	accepted, known := vt.accepted[field]
	if !known {
		types := t.where.nullTypes()
		types[field] = vt.dataType
		_, err := t.where.compile(types)
		accepted = err == nil
		vt.accepted[field] = accepted
	}
	return accepted
}

func (t *objectTest) valueType(dataType arrow.DataType) *valueType {
	at := slices.IndexFunc(t.types, func(vt *valueType) bool { return arrow.TypeEqual(vt.dataType, dataType) })
	if at >= 0 {
		return t.types[at]
	}
	vt := &valueType{dataType: dataType, number: len(t.types), accepted: map[int]bool{}}
	if fixed, ok := dataType.(arrow.FixedWidthDataType); ok && dataType.ID() != arrow.BOOL {
		vt.parse = arrowtext.NewExactParser(fixed, arrowtext.ExactRules{Epoch: t.epoch})
	}
	t.types = append(t.types, vt)
	return vt
}

func valuesOf(dataType arrow.DataType, cells [][]byte) arrow.Array {
	switch dataType.ID() {
	case arrow.NULL:
		return array.NewNull(len(cells))
	case arrow.STRUCT:
		return array.MakeFromData(array.NewData(dataType, len(cells), []*memory.Buffer{nil}, nil, 0, 0))
	case arrow.STRING:
		texts := array.NewStringBuilder(memory.DefaultAllocator)
		texts.BinaryBuilder.AppendValues(cells, nil)
		return texts.NewArray()
	case arrow.BOOL:
		flags := array.NewBooleanBuilder(memory.DefaultAllocator)
		for _, text := range cells {
			flags.Append(string(text) == "true")
		}
		return flags.NewArray()
	}
	values := memory.NewBufferBytes(slices.Concat(cells...))
	return array.MakeFromData(array.NewData(dataType, len(cells), []*memory.Buffer{nil, values}, nil, 0, 0))
}

// run says for each object whether it matches. included returns the columns for the parts of some records. It fails only if ctx has
// ended.
func (t *objectTest) run(ctx context.Context, included func(records []int32) arrow.RecordBatch) (matches []bool, failures []Failure, err error) {
	matches = make([]bool, t.count)
	for _, g := range t.groups {
		values := make([]arrow.Array, len(g.types))
		for i, f := range t.where.fields {
			values[i] = valuesOf(g.types[i], g.values[i])
			if f.isIncluded {
				values[i] = column(included(g.records), f.inRows[0])
			}
		}
		selected, err := t.where.test(ctx, values, len(g.objects))
		if err != nil {
			failures = append(failures, t.explain(g, err)...)
		}
		for _, row := range selected {
			matches[g.objects[row]] = true
		}
	}
	return matches, failures, ctx.Err()
}

// explain fails the records of a group that the condition could not test. It names the value, since the filter's own error would
// blame the filter.
func (t *objectTest) explain(g *objectGroup, cause error) (failures []Failure) {
	for i, f := range t.where.fields {
		if t.accepts(i, t.valueType(g.types[i])) {
			continue
		}
		for n, record := range g.records {
			value := "an object or array"
			if g.types[i].ID() == arrow.STRING {
				value = fmt.Sprintf("%.100q", g.values[i][n])
			}
			err := fmt.Errorf("field %.100q is %s, which is not of the type that the filter compares it with", f.name, value)
			failures = append(failures, Failure{Index: record, Err: err})
		}
		return failures
	}
	return Part{Index: g.records}.Fail(cause)
}
