package ingest

import (
	"cmp"
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/format/table/softdelete"
	"github.com/tidemark-io/tidemark/internal/job/rowscan"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// deleteRows keeps the deleted rows of one batch within the size of a changelog batch, unless they are very large.
const deleteRows = 1024

// clearer deletes the rows of a table for a pending truncation.
type clearer struct{ run *run }

// clearTable ends by taking the truncation out of the definition.
func (c clearer) clearTable(ctx context.Context, pending *restart) error {
	if err := c.run.checkRights(ctx); err != nil {
		return err
	}
	isCurrent, err := c.replaceSource(ctx, pending)
	if err != nil || !isCurrent {
		return err
	}
	if c.run.def.TableID != 0 {
		if err := c.clearBuckets(ctx); err != nil {
			return err
		}
	}
	done := *c.run.def.Truncation
	done.Pending = nil
	return c.run.redefine(ctx, func(d *definition) { d.Truncation = &done })
}

// replaceSource removes the old source before it creates the new one, so a bucket that takes a batch of the new refuses the old.
// It reports whether the run's definition is still the stored one.
func (c clearer) replaceSource(ctx context.Context, pending *restart) (isCurrent bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	_, err = c.run.o.Meta.Propose(ctx, meta.DeleteKv{Key: timesKey(pending.Replaces)},
		meta.DeleteKv{Key: tablecatalog.SourceKey(pending.Replaces)}, meta.CasKv{Key: c.run.def.progressKey(), Value: jobrecord.Encode(pending.Progress)})
	if err != nil {
		return false, err
	}
	current, err := loadDefinition(c.run.o.Meta.View(), c.run.def.Name)
	switch {
	case err != nil && !errors.Is(err, tablecatalog.ErrNotFound):
		return false, err
	case err != nil || current.Source != c.run.def.Source: // this node was behind, and has brought back a source that was removed
		_, err := c.run.o.Meta.Do(ctx, meta.DeleteKv{Key: c.run.def.progressKey()})
		return false, err
	}
	return current.Version == c.run.def.Version, nil
}

// clearBuckets goes on after a bucket that fails, so that the next attempt has only that one left to clear.
func (c clearer) clearBuckets(ctx context.Context) error {
	table, err := c.run.table()
	if err != nil {
		return err
	}
	if c.run.def.SoftDeletes {
		if err := c.run.prepareSoftDeletes(ctx, table); err != nil {
			return err
		}
	}
	described, err := c.run.o.Tables.Catalog.DescribeTable(ctx, protocol.Named{Name: table.Name})
	if err != nil {
		return err
	}
	var first error
	for _, b := range described.Buckets {
		to := routing.Target{Partition: b.PartitionKey, Bucket: b.Bucket.Bucket}
		err := c.clearBucket(ctx, table, b.Bucket, to)
		if err != nil && first == nil {
			first = atBucket(table, to, err)
		}
	}
	return first
}

// clearBucket stops once the bucket has a row of the new source: another node has cleared it and gone on.
func (c clearer) clearBucket(ctx context.Context, table *tablecatalog.Table, bucket protocol.Bucket, to routing.Target) error {
	// After a write that changes nothing, the scan sees every row that the old source will ever store.
	overlap, err := c.run.appendFirst(ctx, table, to, c.run.def.Source, []tableservice.SourcedBatch{tablejob.Barrier(table.Newest().Schema)})
	if err != nil || overlap != nil {
		return err
	}
	ticket := flightrpc.Scan{Op: flightrpc.OpScan, Bucket: bucket, Snapshot: true, MaxBytes: -1, SchemaID: new(table.Newest().ID)}
	ticket.Columns = table.Options.PrimaryKey
	ticket.Filter = c.run.def.Truncation.Filter
	// The keys are not shown to the creator, who needs no right to read them.
	return rowscan.Bucket(auth.WithoutSession(ctx), c.run.o.Tables, ticket, nil, func(keys arrow.RecordBatch, _ tableservice.Batch) (bool, error) {
		return c.deleteKeys(ctx, table, to, keys, deleteRows)
	})
}

// deleteKeys deletes in batches of step rows. It reports whether the bucket has taken them.
func (c clearer) deleteKeys(ctx context.Context, table *tablecatalog.Table, to routing.Target, keys arrow.RecordBatch, step int64) (bool, error) {
	var batches []tableservice.SourcedBatch
	for from := int64(0); from < keys.NumRows(); from += step {
		b := tableservice.SourcedBatch{Rows: arrowcast.Pad(keys.NewSlice(from, min(from+step, keys.NumRows())), table.Newest().Schema)}
		if c.run.def.SoftDeletes {
			b.Rows = softdelete.MarkAll(b.Rows, cmp.Or(c.run.def.Truncation.TimeMs, c.run.o.Now().UnixMilli()))
		}
		b.Changes, b.Omitted = c.run.converter.Changes(b.Rows, func(int) bool { return true })
		batches = append(batches, b)
	}
	if len(batches) == 0 {
		return true, nil
	}
	overlap, err := c.run.appendFirst(ctx, table, to, c.run.def.Source, batches)
	if tableservice.KindOf(err) == tableservice.Invalid && step > 1 { // too large
		return c.deleteKeys(ctx, table, to, keys, max(step/8, 1))
	}
	return err == nil && overlap == nil, err
}
