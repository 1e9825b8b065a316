package replay

import (
	"context"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/rowscan"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// rejection is a record that enters or leaves a run of the errors table.
type rejection struct {
	Position
	// timestamp is the record's, or -1.
	timestamp int64
	commitMs  int64
	isDelete  bool
}

// rejections visits those of any run that the table's changelog still has.
func (e ErrorsTable) rejections(ctx context.Context, visit func(rejection)) error {
	t, err := e.Catalog.Table(e.Name())
	if err != nil {
		return err
	}
	selection := flightrpc.Selection{Columns: []string{"partition", "offset", "timestamp"}, Timestamp: new(int64(0))}
	for bucket := range t.Buckets {
		ticket := flightrpc.Scan{
			Op: flightrpc.OpScan, Bucket: protocol.Bucket{Table: uint64(t.ID), Bucket: bucket}, Selection: selection, MaxBytes: -1, MarkSource: true,
		}
		err := rowscan.Bucket(auth.WithoutSession(ctx), e.Tables, ticket, nil, func(rows arrow.RecordBatch, b tableservice.Batch) (bool, error) {
			if rows.NumRows() > 0 && !isCopy(t, b.Info.Source) {
				eachRejection(rows, b, visit)
			}
			return true, nil
		})
		if err != nil {
			return fmt.Errorf("reading the changelog of table %q: %w", t.Name, err)
		}
	}
	return nil
}

func eachRejection(rows arrow.RecordBatch, b tableservice.Batch, visit func(rejection)) {
	partitions := column(rows, "partition").(*array.Int32)
	offsets := column(rows, "offset").(*array.Int64)
	timestamps := column(rows, "timestamp").(*array.Timestamp)
	for row := range int(rows.NumRows()) {
		r := rejection{
			Position:  Position{Partition: partitions.Value(row), Offset: offsets.Value(row)},
			timestamp: -1, commitMs: b.Info.CommitTimestamp, isDelete: changeAt(b, row) == arrowbatch.Delete,
		}
		if timestamps.IsValid(row) {
			r.timestamp = int64(timestamps.Value(row))
		}
		visit(r)
	}
}
