// Package rowscan reads topics and tables through the table service, for ingestions.
package rowscan

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Visitor takes one batch of a scan, and reports whether it wants more.
type Visitor func(arrow.RecordBatch, tableservice.Batch) (more bool, err error)

// Bucket reads a bucket at whichever node leads it. begin, which may be nil, is called before the first batch.
func Bucket(ctx context.Context, tables *tableservice.Service, ticket protocol.Scan, begin func() error, visit Visitor) error {
	ctx, cancel := context.WithCancel(ctx) // ends a relayed scan that is left early
	defer cancel()
	ticket.Forward = true
	out := &output{begin: begin, visit: visit}
	err := tables.Scans.Scan(ctx, ticket, out)
	if out.satisfied {
		return nil
	}
	return err
}

// output decodes the batches of a scan.
type output struct {
	begin     func() error
	visit     Visitor
	schema    *arrow.Schema
	satisfied bool
}

func (o *output) Begin(schema *arrow.Schema) error {
	o.schema = schema
	if o.begin == nil {
		return nil
	}
	return o.begin()
}

func (o *output) Send(b tableservice.Batch) error {
	rows, err := b.DecodeTrusted(o.schema)
	if err != nil {
		return err
	}
	more, err := o.visit(rows, b)
	if err != nil || more {
		return err
	}
	// To the table service, this is a client that has gone away.
	o.satisfied = true
	return context.Canceled
}

// AppendRecords appends the rows of the table kafka.TOPIC. The records alias them.
func AppendRecords(records []convert.Record, rows arrow.RecordBatch) []convert.Record {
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
		r := convert.Record{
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
