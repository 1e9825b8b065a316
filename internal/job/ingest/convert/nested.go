package convert

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// storedChildren returns the fields of a type's child arrays: for a map, the one struct of its entries.
func storedChildren(t arrow.DataType) []arrow.Field {
	if nested, ok := t.(arrow.NestedType); ok {
		return nested.Fields()
	}
	return nil
}

// withChildren returns a struct, list or map with other child arrays.
func withChildren(data arrow.ArrayData, fields []arrow.Field, children []arrow.ArrayData) arrow.ArrayData {
	var t arrow.DataType
	switch data.DataType().ID() {
	case arrow.STRUCT:
		t = arrow.StructOf(fields...)
	case arrow.LIST:
		t = arrow.ListOfField(fields[0])
	case arrow.MAP:
		entry := storedChildren(fields[0].Type)
		t = arrow.MapOfFields(entry[0], entry[1])
	default:
		return data
	}
	return array.NewData(t, data.Len(), data.Buffers(), children, data.NullN(), data.Offset())
}

// asStruct and asRows let one function treat a row's columns as it treats a struct's fields.
func asStruct(rows arrow.RecordBatch) arrow.ArrayData {
	children := make([]arrow.ArrayData, rows.NumCols())
	for i, column := range rows.Columns() {
		children[i] = column.Data()
	}
	return array.NewData(arrow.StructOf(rows.Schema().Fields()...), int(rows.NumRows()), []*memory.Buffer{nil}, children, 0, 0)
}

func asRows(data arrow.ArrayData) arrow.RecordBatch {
	columns := make([]arrow.Array, len(data.Children()))
	for i, child := range data.Children() {
		columns[i] = array.MakeFromData(child)
	}
	return array.NewRecordBatch(arrow.NewSchema(storedChildren(data.DataType()), nil), columns, int64(data.Len()))
}

// prune leaves out the struct fields, at any depth, that a type lacks.
func prune(data arrow.ArrayData, to arrow.DataType) arrow.ArrayData {
	if data.DataType().ID() != to.ID() {
		return data
	}
	var fields []arrow.Field
	var children []arrow.ArrayData
	targets := storedChildren(to)
	for i, f := range storedChildren(data.DataType()) {
		at, known := i, true
		if row, ok := to.(*arrow.StructType); ok {
			at, known = row.FieldIdx(f.Name)
		}
		if known {
			child := prune(data.Children()[i], targets[at].Type)
			f.Type = child.DataType()
			fields, children = append(fields, f), append(children, child)
		}
	}
	return withChildren(data, fields, children)
}
