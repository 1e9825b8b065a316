package arrowcast

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// Nulls returns a column of n nulls.
func Nulls(t arrow.DataType, n int) arrow.Array {
	b := array.NewBuilder(memory.DefaultAllocator, t)
	b.AppendNulls(n)
	return b.NewArray()
}

// Pad returns rows of a table that have the given columns, which have its types. The others are null, or zero where they take no null.
func Pad(some arrow.RecordBatch, table *arrow.Schema) arrow.RecordBatch {
	n := int(some.NumRows())
	columns := make([]arrow.Array, table.NumFields())
	for i, f := range table.Fields() {
		switch at := some.Schema().FieldIndices(f.Name); {
		case len(at) > 0:
			columns[i] = some.Column(at[0])
		case f.Nullable:
			columns[i] = Nulls(f.Type, n)
		default:
			b := array.NewBuilder(memory.DefaultAllocator, f.Type)
			b.AppendEmptyValues(n)
			columns[i] = b.NewArray()
		}
	}
	return array.NewRecordBatch(table, columns, int64(n))
}
