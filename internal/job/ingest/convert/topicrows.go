package convert

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/batch"
)

// AppendRecords appends the rows of the table kafka.TOPIC. The records alias them.
func AppendRecords(records []Record, rows arrow.RecordBatch) []Record {
	column := func(name string) arrow.Array { return rows.Column(rows.Schema().FieldIndices(name)[0]) }
	keys := column("key").(*array.Binary)
	values := column("value").(*array.Binary)
	headers := column("headers").(*array.List)
	timestamps := column("timestamp").(*array.Timestamp)
	partitions := column("partition").(*array.Int32)
	offsets := column("offset").(*array.Int64)
	header := headers.ListValues().(*array.Struct)
	headerKeys := header.Field(0).(*array.String)
	headerValues := header.Field(1).(*array.Binary)
	allHeaders := make([]batch.RecordHeader, header.Len())
	for i := range allHeaders {
		allHeaders[i] = batch.RecordHeader{Key: headerKeys.Value(i), Value: bytesAt(headerValues, i)}
	}
	for i := range int(rows.NumRows()) {
		first, end := headers.ValueOffsets(i)
		r := Record{
			Partition: partitions.Value(i), Offset: offsets.Value(i), Timestamp: -1, Key: bytesAt(keys, i), Value: bytesAt(values, i), Headers: allHeaders[first:end],
		}
		if timestamps.IsValid(i) {
			r.Timestamp = int64(timestamps.Value(i))
		}
		records = append(records, r)
	}
	return records
}

// bytesAt is nil only for a null.
func bytesAt(column *array.Binary, i int) []byte {
	switch {
	case column.IsNull(i):
		return nil
	case column.ValueLen(i) == 0:
		return []byte{}
	}
	return column.Value(i)
}
