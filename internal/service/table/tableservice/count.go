package tableservice

import (
	"cmp"
	"context"
	"math"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// concurrentCounts is how many buckets, or parts of large ones, a count reads at once.
	concurrentCounts = 4
	// Buckets of up to smallBucketOffsets mostly wait for the store, so smallPerLarge of them take the place of one.
	smallBucketOffsets, smallPerLarge = 1 << 14, 10
)

// CountRows is [Plans.Count] as an action, with [Feeds.CheckRead].
func (s *Plans) CountRows(ctx context.Context, body flightrpc.CountRows) (protocol.Counted, error) {
	if err := s.feeds.CheckBeforeRead(ctx, body.Name); err != nil {
		return protocol.Counted{}, err
	}
	counted, err := s.Count(ctx, body.Name, body.Selection)
	if err != nil {
		return counted, err
	}
	return counted, s.feeds.CheckRead(ctx, body.Name, []string{}, body.Filter)
}

// Count returns the number of rows that a read would return. The leaders of the buckets count them, and without a filter
// the offsets of a table's log tell the number. It needs the right to read.
func (s *Plans) Count(ctx context.Context, name string, selection flightrpc.Selection) (protocol.Counted, error) {
	return s.CountWith(ctx, name, selection, s.Pin)
}

// CountWith is [Plans.Count] with a choice of how the read is pinned.
func (s *Plans) CountWith(ctx context.Context, name string, selection flightrpc.Selection, pin PinFunc) (protocol.Counted, error) {
	if err := s.access.authorize(ctx, flightrpc.OpScan, name); err != nil {
		return protocol.Counted{}, err
	}
	p, err := s.Plan(ctx, name, selection)
	if err != nil {
		return protocol.Counted{}, err
	}
	if err := s.access.authorize(ctx, flightrpc.OpScan, name); err != nil { // the plan has brought this node up to date
		return protocol.Counted{}, err
	}
	if err := pin(ctx, p); err != nil {
		return protocol.Counted{}, err
	}
	total := protocol.Counted{ScanCounters: p.counters}
	if p.Rows >= 0 {
		total.Rows = p.Rows
		return total, nil
	}
	whole := make([]Endpoint, len(p.Tickets))
	for i, ticket := range p.Tickets {
		whole[i].Ticket = ticket
	}
	var mu sync.Mutex
	group, ctx := errgroup.WithContext(ctx)
	running := semaphore.NewWeighted(concurrentCounts * smallPerLarge)
	for _, e := range s.splitLarge(p, whole) {
		weight := s.countWeight(e.Ticket.Bucket)
		err = running.Acquire(ctx, weight)
		if err != nil {
			break
		}
		group.Go(func() error {
			defer running.Release(weight)
			counted, err := s.countTicket(ctx, e.Ticket)
			mu.Lock()
			defer mu.Unlock()
			total.Add(counted)
			return err
		})
	}
	err = cmp.Or(group.Wait(), err)
	total.Rows = min(total.Rows, valueOr(selection.Limit, math.MaxInt64))
	return total, err
}

func (s *Plans) countWeight(b protocol.Bucket) int64 {
	view := s.meta.View()
	bucket, exists := view.Bucket(bucketID(b))
	stream, _ := view.Stream(bucket.Stream)
	if exists && !stream.Opened && stream.End <= smallBucketOffsets {
		return 1
	}
	return smallPerLarge
}

func (s *Plans) countTicket(ctx context.Context, ticket flightrpc.Scan) (protocol.Counted, error) {
	ticket.Count = true
	var out countingOutput
	err := s.nodes.atLeader(ctx, ticket.Bucket, func(Peer) error {
		out = countingOutput{}
		return s.scans.Scan(ctx, ticket, &out)
	})
	if ticket.To == nil && s.access.partitionGone(ctx, ticket.Bucket, err) {
		return protocol.Counted{}, nil
	}
	return out.Counted, err
}

type countingOutput struct{ protocol.Counted }

func (*countingOutput) Begin(*arrow.Schema) error { return nil }

func (o *countingOutput) Send(b Batch) error {
	o.Add(valueOr(b.Info.Counted, protocol.Counted{Rows: b.Rows}))
	return nil
}

// countUnread counts the next rows below an offset, and reports whether the source could do that without reading them.
func (sc *scanner) countUnread(ctx context.Context, to int64) (bool, error) {
	counter, ok := sc.log.(Counter)
	if !ok || !sc.ticket.Count || sc.columns.filter != nil {
		return false, nil
	}
	rows, next, err := counter.Count(ctx, sc.next, to)
	if err != nil || next == sc.next {
		return false, err
	}
	sc.sender.count(rows)
	sc.next = next
	return true, ctx.Err()
}
