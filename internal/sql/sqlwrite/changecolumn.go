package sqlwrite

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// The rows of a statement that changes a primary-key table have a last column with the change type of each, so that it stays with
// its row wherever that is held, staged or routed.

// changeSchema adds that column.
func changeSchema(values *arrow.Schema) *arrow.Schema {
	return withColumn(values, "_statement_change", arrow.PrimitiveTypes.Uint8)
}

// withColumn adds a last column, under a longer name if that is taken.
func withColumn(values *arrow.Schema, name string, t arrow.DataType) *arrow.Schema {
	for hasColumn(values.Fields(), name) {
		name += "_"
	}
	return arrow.NewSchema(append(values.Fields(), arrow.Field{Name: name, Type: t}), nil)
}

func withChanges(values arrow.RecordBatch, changes []byte) arrow.RecordBatch {
	data := array.NewData(arrow.PrimitiveTypes.Uint8, len(changes), []*memory.Buffer{nil, memory.NewBufferBytes(changes)}, nil, 0, 0)
	columns := append(slices.Clone(values.Columns()), array.MakeFromData(data))
	return array.NewRecordBatch(changeSchema(values.Schema()), columns, values.NumRows())
}

// splitChanges undoes [withChanges], if the rows have that column.
func splitChanges(rows arrow.RecordBatch, hasChanges bool) (values arrow.RecordBatch, changes []byte) {
	if !hasChanges {
		return rows, nil
	}
	last := int(rows.NumCols()) - 1
	values = array.NewRecordBatch(arrow.NewSchema(rows.Schema().Fields()[:last], nil), rows.Columns()[:last], rows.NumRows())
	return values, rows.Column(last).(*array.Uint8).Values()
}

// project returns some columns of rows.
func project(rows arrow.RecordBatch, names []string) arrow.RecordBatch {
	fields := make([]arrow.Field, len(names))
	columns := make([]arrow.Array, len(names))
	for i, name := range names {
		at := rows.Schema().FieldIndices(name)[0]
		fields[i] = rows.Schema().Field(at)
		columns[i] = rows.Column(at)
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, rows.NumRows())
}
