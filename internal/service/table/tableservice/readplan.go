package tableservice

import (
	"cmp"
	"context"
	"errors"
	"math"
	"runtime"
	"slices"
	"sync/atomic"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/inorder"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var errLimitReached = errors.New("the read has all its rows")

// Read passes the decoded rows of a plan to f, in the order of its buckets and up to its limit. It resumes after a
// leader change without missing or repeating a row. Batches are not empty, and f may keep them.
func (s *Scans) Read(ctx context.Context, p *Plan, f func(arrow.RecordBatch, protocol.Batch) error) error {
	if len(p.Tickets) == 0 {
		return nil
	}
	defer runtime.KeepAlive(p.filter)
	return s.readTickets(ctx, p.Tickets, valueOr(p.Tickets[0].Limit, math.MaxInt64), f)
}

// ReadFirstKeys is [Scans.Read] for a plan of current rows without a limit. It passes on at least the first rows of each bucket in an
// order of the primary key, which is [flightrpc.Ascending] or [flightrpc.Descending]. They may come in any order.
func (s *Scans) ReadFirstKeys(ctx context.Context, p *Plan, rows int64, order string, f func(arrow.RecordBatch, protocol.Batch) error) error {
	tickets := slices.Clone(p.Tickets)
	for i := range tickets {
		tickets[i].Limit = cmp.Or(tickets[i].Limit, &rows) // it is 0 if the filter rules out all buckets
		tickets[i].KeyOrder = order
	}
	defer runtime.KeepAlive(p.filter)
	return s.readTickets(ctx, tickets, math.MaxInt64, f)
}

func (s *Scans) readTickets(ctx context.Context, tickets []flightrpc.Scan, limit int64, f func(arrow.RecordBatch, protocol.Batch) error) error {
	ctx = withRank(ctx, newRank())
	var left atomic.Int64 // rows
	left.Store(limit)
	read := func(ctx context.Context, i int, emit inorder.Emit[scanned]) error {
		ticket := tickets[i]
		if ticket.Limit != nil { // the scan ends by itself where the whole read does, or later
			ticket.Limit = new(min(*ticket.Limit, left.Load()))
		}
		out := newBucketOutput(ticket, emit)
		err := s.scanResuming(withPart(ctx, i), out)
		promisedRows := ticket.To != nil || out.hasRows
		if err != nil && !promisedRows && s.access.partitionGone(ctx, ticket.Bucket, err) {
			return nil
		}
		return err
	}
	err := inorder.Each(ctx, len(tickets), read, func(next scanned) error {
		count := min(next.batch.Rows, left.Load())
		left.Add(-count)
		if err := next.passRows(count, f); err != nil {
			return err
		}
		if left.Load() == 0 {
			return errLimitReached
		}
		return nil
	})
	if errors.Is(err, errLimitReached) {
		return nil
	}
	return err
}

func (s *Scans) scanResuming(ctx context.Context, out *bucketOutput) error {
	return s.nodes.atLeader(ctx, out.rest.Bucket, func(Peer) error {
		for {
			before := out.rest.Offset
			err := s.Scan(ctx, out.rest, out)
			switch {
			case err == nil || !retriable(err):
				return err
			case out.inSnapshot:
				return Errorf(Aborted, "the read of current rows was interrupted and cannot resume: %v", err)
			case out.rest.Offset == before:
				return err
			}
		}
	})
}

// scanned is a batch of one of several buckets. Each scan begins with an empty one.
type scanned struct {
	bucket protocol.Bucket
	schema *arrow.Schema
	batch  Batch
	// hasWarning makes a grouped ticket send even an empty batch, since warnings travel with one.
	hasWarning bool
}

// passRows decodes the first rows of the batch for f, unless they are none.
func (s scanned) passRows(count int64, f func(arrow.RecordBatch, protocol.Batch) error) error {
	if count == 0 {
		return nil
	}
	rows, err := s.batch.DecodeTrusted(s.schema)
	if err != nil {
		return err
	}
	if count < rows.NumRows() {
		rows = rows.NewSlice(0, count)
	}
	return f(rows, s.batch.Info)
}

// decodingOutput passes all rows of a ticket's scan to f.
func decodingOutput(ticket flightrpc.Scan, f func(arrow.RecordBatch, protocol.Batch) error) *bucketOutput {
	return newBucketOutput(ticket, func(next scanned, _ int64) error { return next.passRows(next.batch.Rows, f) })
}

// bucketOutput emits the batches of one bucket's scan.
type bucketOutput struct {
	emit   inorder.Emit[scanned]
	cost   *flightrpc.ScanCost
	schema *arrow.Schema
	// rest is the ticket for what has not been emitted, unless inSnapshot is set.
	rest       flightrpc.Scan
	inSnapshot bool
	hasRows    bool
}

func newBucketOutput(ticket flightrpc.Scan, emit inorder.Emit[scanned]) *bucketOutput {
	return &bucketOutput{emit: emit, cost: flightrpc.NewScanCost(ticket), rest: ticket}
}

func (o *bucketOutput) Begin(schema *arrow.Schema) error {
	o.schema = schema
	return o.emit(scanned{bucket: o.rest.Bucket, schema: schema}, 0)
}

func (o *bucketOutput) Send(b Batch) error {
	o.inSnapshot = b.Info.Snapshot
	o.hasRows = o.hasRows || b.Rows > 0
	if !o.inSnapshot {
		o.rest.Offset = new(b.Info.LastOffset + 1)
		o.rest.Timestamp = nil
	}
	if o.rest.Limit != nil {
		o.rest.Limit = new(max(*o.rest.Limit-b.Rows, 0))
	}
	return o.emit(scanned{bucket: o.rest.Bucket, schema: o.schema, batch: b}, o.cost.Of(b.Info, int64(b.Size())))
}
