package ingest

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/routing"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// readPosition is how far a changelog was read.
type readPosition struct {
	// bucket differs after its partition was dropped and created again.
	bucket string
	next   int64
}

// unreadFrom returns the offset from which a bucket must check the keys of replayed rows itself, or nil if their order makes no
// difference. Several goroutines may call it, while none reads the changelog.
func (n *newerRows) unreadFrom(to routing.Target) *int64 {
	if n.table == nil {
		return nil
	}
	return new(n.read[to].next)
}

// readChangelog leaves out what is older than the ingestion, which overwrites that in any case.
func (n *newerRows) readChangelog(ctx context.Context) error {
	return n.eachBucket(ctx, func(ctx context.Context, to routing.Target, bucket protocol.Bucket) error {
		state, err := n.run.o.Tables.BucketState(ctx, bucket)
		if err != nil {
			return err
		}
		selection := protocol.Selection{Timestamp: new(max(n.oldestMs, n.run.def.firstCreatedMs()))}
		n.read[to] = readPosition{bucket: bucket.String(), next: state.HighWatermark}
		return n.readChanges(ctx, bucket, selection, 0, 0)
	})
}

// readOn follows a write to some buckets, and reads what has been written to them since they were last read.
func (n *newerRows) readOn(ctx context.Context, targets map[routing.Target]bool) error {
	if n.table == nil || len(targets) == 0 {
		return nil
	}
	n.writes++
	return n.eachBucket(ctx, func(ctx context.Context, to routing.Target, bucket protocol.Bucket) error {
		if !targets[to] {
			return nil
		}
		state, err := n.run.o.Tables.BucketState(ctx, bucket)
		if err != nil {
			return err
		}
		var from int64
		if n.read[to].bucket == bucket.String() {
			from = n.read[to].next
		}
		selection := protocol.Selection{Offset: new(max(from, state.LogStart))}
		n.read[to] = readPosition{bucket: bucket.String(), next: state.HighWatermark}
		// These changes are newer than every candidate, whatever their leader's clock says.
		return n.readChanges(ctx, bucket, selection, from, n.beganMs)
	})
}

func (n *newerRows) eachBucket(ctx context.Context, visit func(context.Context, routing.Target, protocol.Bucket) error) error {
	ctx = auth.WithoutSession(ctx) // the keys are not shown to the creator
	described, err := n.run.o.Tables.DescribeTable(ctx, protocol.Named{Name: n.table.Name})
	if err != nil {
		return err
	}
	for _, b := range described.Buckets {
		to := routing.Target{Partition: b.PartitionKey, Bucket: b.Bucket.Bucket}
		if err := visit(ctx, to, b.Bucket); err != nil {
			return fmt.Errorf("reading the changelog of table %q: %w", n.table.Name, err)
		}
	}
	return nil
}

// readChanges notes the selected changes of a bucket, and those from an offset on that were trimmed, as no older than notBeforeMs.
func (n *newerRows) readChanges(ctx context.Context, bucket protocol.Bucket, selection protocol.Selection, from, notBeforeMs int64) error {
	selection.Columns = n.table.Options.PrimaryKey
	ticket := protocol.Scan{
		Op: protocol.OpScan, Bucket: bucket, Selection: selection, MaxBytes: -1, SchemaID: new(n.table.Newest().ID), MarkSource: true,
	}
	err := scan(ctx, n.run.o.Tables, ticket, nil, func(rows arrow.RecordBatch, b tableservice.Batch) (bool, error) {
		n.sawChanges(rows, b, notBeforeMs)
		return true, nil
	})
	if err != nil {
		return err
	}
	trimmedMs, err := n.trimmedUntil(ctx, bucket, from)
	if err != nil {
		return err
	}
	if trimmedMs > 0 {
		n.trimmedMs = max(n.trimmedMs, trimmedMs, notBeforeMs)
	}
	return nil
}

// trimmedUntil returns a time after which a bucket's changelog has every change, or 0 if it has all from an offset on.
func (n *newerRows) trimmedUntil(ctx context.Context, bucket protocol.Bucket, from int64) (int64, error) {
	state, err := n.run.o.Tables.BucketState(ctx, bucket)
	if err != nil || state.LogStart <= from {
		return 0, err
	}
	// The first change that is left can be a closer bound than the leader's, after a restart.
	until := cmp.Or(state.TrimmedMs, n.run.o.Now().UnixMilli())
	ticket := protocol.Scan{Op: protocol.OpScan, Bucket: bucket, MaxBytes: -1, SchemaID: new(n.table.Newest().ID)}
	ticket.Columns = n.table.Options.PrimaryKey
	ticket.Offset = &state.LogStart
	err = scan(ctx, n.run.o.Tables, ticket, nil, func(rows arrow.RecordBatch, b tableservice.Batch) (bool, error) {
		if rows.NumRows() > 0 {
			until = min(until, b.Info.CommitTimestamp)
		}
		return rows.NumRows() == 0, nil
	})
	return until, err
}

// sawChanges notes the changes of a batch as made at its commit time, or at notBeforeMs if that is later.
func (n *newerRows) sawChanges(rows arrow.RecordBatch, b tableservice.Batch, notBeforeMs int64) {
	isReplayed := b.Info.Source == n.run.source
	if (!isReplayed && slices.Contains(n.ownSources, b.Info.Source)) || rows.NumRows() == 0 {
		return
	}
	keys := rowcodec.NewKeys(rows, n.table.Options.PrimaryKey)
	var key []byte
	for row := range int(rows.NumRows()) {
		key = keys.Append(append(key[:0], primaryKeyTag), row)
		deletes := b.Info.Changes != nil && b.Info.Changes[row] == arrowbatch.Delete
		changes := n.changes[string(key)]
		switch {
		case changes == nil:
		case isReplayed:
			changes.replayedIn = n.writes
		case deletes || !n.onlyDeletes:
			changes.writtenMs = max(changes.writtenMs, b.Info.CommitTimestamp, notBeforeMs)
		}
	}
}
