package ingest

import (
	"context"
	"errors"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/routing"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// deleteRows keeps the deleted rows of one batch within the size of a changelog batch, unless they are very large.
const deleteRows = 1024

// truncate deletes the rows of every bucket that has none of a later record.
func (r *run) truncate(ctx context.Context, table *tablecatalog.Table, event *convert.Record) (*convert.Batch, error) {
	topic, err := r.topic()
	if err != nil {
		return nil, err
	}
	if n := topic.Partitions(); n > 1 {
		err := fmt.Errorf("a truncation was not applied: it has no order among the changes in the topic's other %d partitions", n-1)
		return &convert.Batch{Failures: []convert.Failure{{Err: err}}}, nil
	}
	described, err := r.o.Tables.DescribeTable(ctx, protocol.Named{Name: r.Table})
	if err != nil {
		return nil, err
	}
	r.log.Info("a Debezium event truncates the table", "table", r.Table, "offset", event.Offset)
	// The deletes move no position, so that an interrupted truncation goes on.
	source := arrowbatch.Source{ID: r.Source, Ranges: []arrowbatch.SourceRange{{Partition: event.Partition, First: event.Offset, Last: -1}}}
	for _, b := range described.Buckets {
		ticket := protocol.Scan{Op: protocol.OpScan, Bucket: b.Bucket, Snapshot: true, MaxBytes: -1, SchemaID: new(table.Newest().ID)}
		ticket.Columns = table.Options.PrimaryKey
		// The keys are not shown to the creator, who needs no right to read them.
		err := r.scanAnywhere(auth.WithoutSession(ctx), ticket, &output{send: func(keys arrow.RecordBatch, _ tableservice.Batch) error {
			return r.deleteKeys(ctx, table, routing.Target{Partition: b.PartitionKey, Bucket: b.Bucket.Bucket}, keys, source, deleteRows)
		}})
		if err != nil && !errors.Is(err, errEnough) {
			return nil, err
		}
	}
	return &convert.Batch{}, nil
}

func (r *run) deleteKeys(ctx context.Context, table *tablecatalog.Table, to routing.Target, keys arrow.RecordBatch, source arrowbatch.Source, step int64) error {
	var batches []tableservice.SourcedBatch
	for from := int64(0); from < keys.NumRows(); from += step {
		b := tableservice.SourcedBatch{Rows: convert.Pad(keys.NewSlice(from, min(from+step, keys.NumRows())), table.Newest().Schema), Source: source}
		b.Changes, b.Omitted = r.converter.Changes(b.Rows, func(int) bool { return true })
		batches = append(batches, b)
	}
	if len(batches) == 0 {
		return nil
	}
	overlap, err := r.o.Tables.AppendSourced(ctx, table, to, batches)
	switch {
	case tableservice.KindOf(err) == tableservice.Invalid && step > 1: // too large
		return r.deleteKeys(ctx, table, to, keys, source, max(step/8, 1))
	case overlap == nil:
		return err
	}
	stored := overlap.Ranges[0]
	if err := r.verify(ctx, stored.Partition, stored.Last, stored.Sum); err != nil {
		return err
	}
	return errEnough
}
