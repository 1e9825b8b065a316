package laketypes

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// compact returns a column that starts at offset 0 at every depth, and has no elements below a null list, which encode might refuse.
func compact(rows arrow.RecordBatch, at int) (arrow.Array, error) {
	column := rows.Column(at)
	if !arrow.IsNested(column.DataType().ID()) {
		return column, nil
	}
	all := make([]int32, column.Len())
	for i := range all {
		all[i] = int32(i)
	}
	schema := arrow.NewSchema([]arrow.Field{rows.Schema().Field(at)}, nil)
	taken, err := arrowcast.Take(array.NewRecordBatch(schema, []arrow.Array{column}, rows.NumRows()), all)
	if err != nil {
		return nil, err
	}
	return taken.Column(0), nil
}

// spreadNulls makes a decimal null where a struct above it is. If a decimal array has no nulls of its own, arrow-go's Parquet
// writer takes the values below null structs for those of later rows. data is compact.
func spreadNulls(data arrow.ArrayData) arrow.ArrayData {
	if len(data.Children()) == 0 {
		return data
	}
	parent := array.MakeFromData(data)
	children := make([]arrow.ArrayData, len(data.Children()))
	for i, child := range data.Children() {
		kind := child.DataType().ID()
		if data.DataType().ID() == arrow.STRUCT && parent.NullN() > 0 && (kind == arrow.STRUCT || kind == arrow.DECIMAL128) {
			child = nullUnless(child, parent.IsValid)
		}
		children[i] = spreadNulls(child)
	}
	return retype(data, data.DataType(), children)
}

// nullUnless returns data, which starts at offset 0, with more nulls.
func nullUnless(data arrow.ArrayData, keep func(row int) bool) arrow.ArrayData {
	values, valid := array.MakeFromData(data), make([]byte, bitutil.BytesForBits(int64(data.Len())))
	for row := range data.Len() {
		bitutil.SetBitTo(valid, row, keep(row) && values.IsValid(row))
	}
	buffers := append([]*memory.Buffer{memory.NewBufferBytes(valid)}, data.Buffers()[1:]...)
	return array.NewData(data.DataType(), data.Len(), buffers, data.Children(), data.Len()-bitutil.CountSetBits(valid, 0, data.Len()), 0)
}
