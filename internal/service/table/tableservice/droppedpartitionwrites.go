package tableservice

import (
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// A late batch names a bucket whose partition was dropped or removed by retention. Any node takes it, and stores it in the
// partition that has the key of its rows now. It keeps its writer id and sequence number, so a retry is recognised there.

// submitToBucket submits converted rows to the bucket that the writer's command names, or to its successor.
func (w *Writer) submitToBucket(ctx context.Context, rows arrow.RecordBatch, batch Input) (durable, error) {
	to := w.only
	if !w.writes.access.dropped(to.bucket) {
		var wait durable
		err := w.checkRouting(rows, to.bucket)
		if err == nil || isBarrier(batch.PutBatch) {
			wait, err = to.submit(ctx, rows, batch.PutBatch, w.compressionOf(batch))
		}
		if err == nil || !w.writes.access.dropped(to.bucket) {
			return wait, err
		}
	}
	if batch.Source != "" { // its sender finds the successor
		return nil, fmt.Errorf("bucket %s %w", to.bucket, tablecatalog.ErrNotFound)
	}
	if batch.Release != nil { // two nodes that hold memory while they forward to each other could deadlock
		batch.Release()
	}
	if len(w.sinks) == 0 { // a retry of an earlier batch that failed would be out of order
		if err := w.acks.drain(); err != nil {
			return nil, err
		}
	}
	return w.submitLate(ctx, rows, batch.PutBatch, w.compressionOf(batch))
}

func (w *Writer) submitLate(ctx context.Context, rows arrow.RecordBatch, info flightrpc.PutBatch, c compression) (durable, error) {
	groups, err := w.router.Route(rows)
	if err != nil {
		return nil, err
	}
	target := routing.Target{Partition: groups[0].Partition, Bucket: w.only.bucket.Bucket}
	for _, g := range groups {
		if g.Partition != target.Partition || (len(w.table.Options.BucketKey) > 0 && g.Bucket != target.Bucket) {
			return nil, errMisrouted(w.only.bucket, g.Target)
		}
	}
	if w.leavesNothing(info) {
		existing, err := w.inExistingPartitions(ctx, groups)
		if err != nil || len(existing) == 0 {
			return func() (flightrpc.Appended, error) { return flightrpc.Appended{LastOffset: -1}, nil }, err
		}
	}
	to, wait, err := w.submitTo(ctx, target, func(to *sink) (durable, error) { return to.submitAnywhere(ctx, rows, info, c) })
	return func() (flightrpc.Appended, error) {
		result, err := wait()
		result.Bucket = new(valueOr(result.Bucket, to.bucket))
		return result, err
	}, err
}

// leavesNothing reports whether a batch would store nothing in a new partition.
func (w *Writer) leavesNothing(info flightrpc.PutBatch) bool {
	onlyDeletes := w.command.Delete || (info.Changes != nil && !slices.ContainsFunc(info.Changes, storesRow))
	return onlyDeletes && !w.table.Options.VersionedDeletes
}

func storesRow(change byte) bool {
	return change != arrowbatch.Delete && change != arrowbatch.UpdateBefore
}
