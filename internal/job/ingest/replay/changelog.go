package replay

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/job/rowscan"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// changelog shows a history the changes of a primary-key table.
type changelog struct {
	job     *Job
	table   *tablecatalog.Table
	history *history
	read    map[routing.Target]readPosition
}

// readPosition is how far the changelog of a bucket was read.
type readPosition struct {
	// bucket differs after its partition was dropped and created again.
	bucket string
	next   int64
}

// sinceMs returns the time before which no change matters.
func (c *changelog) sinceMs() int64 { return max(c.history.oldestMs, c.job.SinceMs) }

func (c *changelog) sawGap(untilMs int64) {
	if untilMs > 0 && untilMs >= c.job.SinceMs {
		c.history.sawGap(untilMs)
	}
}

// readAll reads what the changelog has when a sweep begins.
func (c *changelog) readAll(ctx context.Context) error {
	if c.history.order != anyOrder {
		if err := c.readPredecessors(ctx); err != nil {
			return err
		}
	}
	return c.eachBucket(ctx, c.table, func(ctx context.Context, to routing.Target, bucket protocol.Bucket) error {
		state, err := c.job.Errors.Tables.Buckets.BucketState(ctx, bucket)
		if err != nil {
			return err
		}
		c.read[to] = readPosition{bucket: bucket.String(), next: state.HighWatermark}
		err = c.scan(ctx, c.table, bucket, flightrpc.Selection{Timestamp: new(c.sinceMs())}, func(rows arrow.RecordBatch, b tableservice.Batch) (bool, error) {
			c.show(rows, b, false)
			return true, nil
		})
		if err != nil {
			return err
		}
		trimmedMs, err := c.trimmedUntil(ctx, c.table, bucket, 0)
		c.sawGap(trimmedMs)
		return err
	})
}

// readOn follows a write to some buckets, and reads what has been written to them since they were last read.
func (c *changelog) readOn(ctx context.Context, written []routing.Target) error {
	clear(c.history.applied)
	if len(written) == 0 {
		return nil
	}
	isWritten := map[routing.Target]bool{}
	for _, to := range written {
		isWritten[to] = true
	}
	return c.eachBucket(ctx, c.table, func(ctx context.Context, to routing.Target, bucket protocol.Bucket) error {
		if !isWritten[to] {
			return nil
		}
		state, err := c.job.Errors.Tables.Buckets.BucketState(ctx, bucket)
		if err != nil {
			return err
		}
		var from int64
		if c.read[to].bucket == bucket.String() {
			from = c.read[to].next
		}
		c.read[to] = readPosition{bucket: bucket.String(), next: state.HighWatermark}
		err = c.scan(ctx, c.table, bucket, flightrpc.Selection{Offset: new(max(from, state.LogStart))}, func(rows arrow.RecordBatch, b tableservice.Batch) (bool, error) {
			c.show(rows, b, true)
			return true, nil
		})
		if err != nil {
			return err
		}
		trimmedMs, err := c.trimmedUntil(ctx, c.table, bucket, from)
		if trimmedMs > 0 {
			c.sawGap(max(trimmedMs, c.history.nowMs))
		}
		return err
	})
}

func (c *changelog) eachBucket(ctx context.Context, table *tablecatalog.Table, visit func(context.Context, routing.Target, protocol.Bucket) error) error {
	ctx = auth.WithoutSession(ctx) // the keys are not shown to the creator
	described, err := c.job.Errors.Tables.Catalog.DescribeTable(ctx, protocol.Named{Name: table.Name})
	if err != nil {
		return err
	}
	for _, b := range described.Buckets {
		if b.Bucket.Table != uint64(table.ID) {
			return tableservice.Errorf(tableservice.Aborted, "another table has the name %q now", table.Name)
		}
		to := routing.Target{Partition: b.PartitionKey, Bucket: b.Bucket.Bucket}
		if err := visit(ctx, to, b.Bucket); err != nil {
			return fmt.Errorf("reading the changelog of table %q: %w", table.Name, err)
		}
	}
	return nil
}

// scan reads the keys of a bucket's selected changes, with the source of each batch.
func (c *changelog) scan(ctx context.Context, table *tablecatalog.Table, bucket protocol.Bucket, selection flightrpc.Selection, visit rowscan.Visitor) error {
	selection.Columns = table.Options.PrimaryKey
	ticket := flightrpc.Scan{Op: flightrpc.OpScan, Bucket: bucket, Selection: selection, MaxBytes: -1, SchemaID: new(table.Newest().ID), MarkSource: true}
	return rowscan.Bucket(ctx, c.job.Errors.Tables, ticket, nil, visit)
}

// trimmedUntil returns a time after which a bucket's changelog has every change, or 0 if it has all from an offset on.
func (c *changelog) trimmedUntil(ctx context.Context, table *tablecatalog.Table, bucket protocol.Bucket, from int64) (int64, error) {
	state, err := c.job.Errors.Tables.Buckets.BucketState(ctx, bucket)
	if err != nil || state.LogStart <= from {
		return 0, err
	}
	// The first change that is left can be a closer bound than the leader's, after a restart.
	until := cmp.Or(state.TrimmedMs, c.job.NowMs())
	err = c.scan(ctx, table, bucket, flightrpc.Selection{Offset: &state.LogStart}, func(rows arrow.RecordBatch, b tableservice.Batch) (bool, error) {
		if rows.NumRows() > 0 {
			until = min(until, b.Info.CommitTimestamp)
		}
		return rows.NumRows() == 0, nil
	})
	return until, err
}

// isForeign reports whether a source belongs to another writer than the ingestion or a rebuild. Most writers have none, which is 0.
func (c *changelog) isForeign(source uint64) bool {
	return !slices.Contains(c.job.OwnSources, source) && !isCopy(c.table, source)
}

// changeAt returns the kind of a row's change.
func changeAt(b tableservice.Batch, row int) byte {
	if b.Info.Changes == nil {
		return arrowbatch.Insert
	}
	return b.Info.Changes[row]
}

// show passes a batch on to the history. One that came during the sweep is newer than every candidate, whatever its leader's clock says.
func (c *changelog) show(rows arrow.RecordBatch, b tableservice.Batch, duringSweep bool) {
	isReplayed := b.Info.Source == c.job.State.Run
	isOwn := !isReplayed && !c.isForeign(b.Info.Source)
	var unkeyed []recordChange
	if isOwn && !isCopy(c.table, b.Info.Source) {
		unkeyed = c.history.unkeyedIn(b.Info.SourceRanges, b.Info.CommitTimestamp)
	}
	if rows.NumRows() == 0 || (isOwn && len(unkeyed) == 0) { // the topic has shown the changes of the ingestion
		return
	}
	timeMs := b.Info.CommitTimestamp
	if duringSweep {
		timeMs = max(timeMs, c.history.nowMs)
	}
	keys := rowcodec.NewKeys(rows, c.table.Options.PrimaryKey)
	var key []byte
	for row := range int(rows.NumRows()) {
		kind := changeAt(b, row)
		if kind == arrowbatch.UpdateBefore { // the new row follows
			continue
		}
		key = keys.Append(key[:0], row)
		switch {
		case isOwn:
			for _, record := range unkeyed {
				c.history.noteDoubt(change{key: string(key), deletes: kind == arrowbatch.Delete}, record)
			}
		case b.Info.Source == tablecatalog.ExpirySource(c.table.ID):
			c.history.sawExpiry(string(key), timeMs)
		case !isReplayed:
			c.history.sawWrite(change{key: string(key), deletes: kind == arrowbatch.Delete}, timeMs)
		case duringSweep || !c.job.hasWritten: // later sweeps repeat nothing of an earlier attempt
			c.history.sawReplayed(string(key), duringSweep)
		}
	}
}
