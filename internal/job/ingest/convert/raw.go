package convert

import (
	"fmt"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
)

// rawColumn holds the whole value in the format raw.
const rawColumn = "value"

// rawChanges makes a row of each value, without decoding it. The column is binary unless table, which may be nil, has a string.
func rawChanges(records []Record, table *arrow.Schema) *Changes {
	field := arrow.Field{Name: rawColumn, Type: arrow.BinaryTypes.Binary, Nullable: true}
	if hasTextColumn(table, rawColumn) {
		field.Type = arrow.BinaryTypes.String
	}
	changes := &Changes{}
	var index []int32
	for i, record := range records {
		switch {
		case record.Value == nil:
			changes.Tombstones = append(changes.Tombstones, int32(i))
		case field.Type.ID() == arrow.STRING && !utf8.Valid(record.Value):
			changes.Failures = append(changes.Failures, Failure{int32(i), fmt.Errorf("the value is not UTF-8, but column %q is a string", rawColumn)})
		default:
			index = append(index, int32(i))
		}
	}
	if len(index) == 0 {
		return changes
	}
	data := RecordColumn("value", records, index).Data()
	values := array.MakeFromData(array.NewData(field.Type, data.Len(), data.Buffers(), nil, 0, 0))
	rows := array.NewRecordBatch(arrow.NewSchema([]arrow.Field{field}, nil), []arrow.Array{values}, int64(len(index)))
	changes.Rows = []Part{{Rows: rows, Index: index}}
	return changes
}
