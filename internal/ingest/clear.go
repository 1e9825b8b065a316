package ingest

import (
	"cmp"
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/ingest/rowscan"
	"github.com/tidemark-io/tidemark/internal/ingest/softdelete"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/routing"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// deleteRows keeps the deleted rows of one batch within the size of a changelog batch, unless they are very large.
const deleteRows = 1024

// clearTable deletes the rows for a pending truncation, and then takes that out of the definition.
func (r *run) clearTable(ctx context.Context, pending *restart) error {
	if err := r.checkRights(ctx); err != nil {
		return err
	}
	isCurrent, err := r.replaceSource(ctx, pending)
	if err != nil || !isCurrent {
		return err
	}
	if r.def.TableID != 0 {
		if err := r.clearBuckets(ctx); err != nil {
			return err
		}
	}
	done := *r.def.Truncation
	done.Pending = nil
	return r.redefine(ctx, func(d *definition) { d.Truncation = &done })
}

// replaceSource removes the old source before it creates the new one, so a bucket that takes a batch of the new refuses the old.
// It reports whether the run's definition is still the stored one.
func (r *run) replaceSource(ctx context.Context, pending *restart) (isCurrent bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	_, err = r.o.Meta.Propose(ctx,
		meta.DeleteKv{Key: tablecatalog.SourceKey(pending.Replaces)}, meta.CasKv{Key: r.def.progressKey(), Value: encode(pending.Progress)})
	if err != nil {
		return false, err
	}
	current, err := loadDefinition(r.o.Meta.View(), r.def.Name)
	switch {
	case err != nil && !errors.Is(err, tablecatalog.ErrNotFound):
		return false, err
	case err != nil || current.Source != r.def.Source: // this node was behind, and has brought back a source that was removed
		_, err := r.o.Meta.Do(ctx, meta.DeleteKv{Key: r.def.progressKey()})
		return false, err
	}
	return current.stored == r.def.stored, nil
}

// clearBuckets goes on after a bucket that fails, so that the next attempt has only that one left to clear.
func (r *run) clearBuckets(ctx context.Context) error {
	table, err := r.table()
	if err != nil {
		return err
	}
	if r.def.SoftDeletes {
		if err := r.prepareSoftDeletes(ctx, table); err != nil {
			return err
		}
	}
	described, err := r.o.Tables.DescribeTable(ctx, protocol.Named{Name: table.Name})
	if err != nil {
		return err
	}
	var first error
	for _, b := range described.Buckets {
		to := routing.Target{Partition: b.PartitionKey, Bucket: b.Bucket.Bucket}
		err := r.clearBucket(ctx, table, b.Bucket, to)
		if err != nil && first == nil {
			first = atBucket(table, to, err)
		}
	}
	return first
}

// clearBucket stops once the bucket has a row of the new source: another node has cleared it and gone on.
func (r *run) clearBucket(ctx context.Context, table *tablecatalog.Table, bucket protocol.Bucket, to routing.Target) error {
	// After a write that changes nothing, the scan sees every row that the old source will ever store.
	overlap, err := r.appendFirst(ctx, table, to, r.def.Source, []tableservice.SourcedBatch{barrier(table)})
	if err != nil || overlap != nil {
		return err
	}
	ticket := protocol.Scan{Op: protocol.OpScan, Bucket: bucket, Snapshot: true, MaxBytes: -1, SchemaID: new(table.Newest().ID)}
	ticket.Columns = table.Options.PrimaryKey
	ticket.Filter = r.def.Truncation.Filter
	// The keys are not shown to the creator, who needs no right to read them.
	return rowscan.Bucket(auth.WithoutSession(ctx), r.o.Tables, ticket, nil, func(keys arrow.RecordBatch, _ tableservice.Batch) (bool, error) {
		return r.deleteKeys(ctx, table, to, keys, deleteRows)
	})
}

// deleteKeys deletes in batches of step rows. It reports whether the bucket has taken them.
func (r *run) deleteKeys(ctx context.Context, table *tablecatalog.Table, to routing.Target, keys arrow.RecordBatch, step int64) (bool, error) {
	var batches []tableservice.SourcedBatch
	for from := int64(0); from < keys.NumRows(); from += step {
		b := tableservice.SourcedBatch{Rows: convert.Pad(keys.NewSlice(from, min(from+step, keys.NumRows())), table.Newest().Schema)}
		if r.def.SoftDeletes {
			b.Rows = softdelete.MarkAll(b.Rows, cmp.Or(r.def.Truncation.TimeMs, r.o.Now().UnixMilli()))
		}
		b.Changes, b.Omitted = r.converter.Changes(b.Rows, func(int) bool { return true })
		batches = append(batches, b)
	}
	if len(batches) == 0 {
		return true, nil
	}
	overlap, err := r.appendFirst(ctx, table, to, r.def.Source, batches)
	if tableservice.KindOf(err) == tableservice.Invalid && step > 1 { // too large
		return r.deleteKeys(ctx, table, to, keys, max(step/8, 1))
	}
	return err == nil && overlap == nil, err
}

// appendFirst stores batches that move no position, unless the bucket has positions of a source. It then returns those.
func (r *run) appendFirst(ctx context.Context, table *tablecatalog.Table, to routing.Target, id uint64, batches []tableservice.SourcedBatch) (*arrowbatch.Source, error) {
	topic, err := r.input.topic()
	if err != nil {
		return nil, err
	}
	source := arrowbatch.Source{ID: id}
	for partition := range topic.Partitions() {
		source.Ranges = append(source.Ranges, arrowbatch.SourceRange{Partition: partition, Last: -1})
	}
	for i := range batches {
		batches[i].Source = source
	}
	return r.o.Tables.AppendSourced(ctx, table, to, batches)
}
