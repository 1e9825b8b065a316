package tableservice

import (
	"context"
	"errors"
	"math"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Plan is a read of a table or topic, as one ticket for each bucket.
type Plan struct {
	Table *protocol.Table
	// Schema has the columns of the result.
	Schema *arrow.Schema
	// Tickets has the order of Table.Buckets. Any node serves them.
	Tickets []protocol.Scan
	// Rows is the number of rows of the result, or -1 if it is unknown.
	Rows int64

	snapshot bool
}

// Plan authorizes and checks a read. Its tickets read up to the high watermark that they find; see [Service.Pin].
func (s *Service) Plan(ctx context.Context, name string, selection protocol.Selection) (*Plan, error) {
	if err := authorize(ctx, protocol.OpRead, name); err != nil {
		return nil, err
	}
	s.catchUp(ctx)
	return s.plan(name, selection)
}

// PlanAll calls f with a read of each table that [Service.ListTables] returns.
func (s *Service) PlanAll(ctx context.Context, database string, f func(*Plan) error) error {
	tables, err := s.ListTables(ctx, protocol.ListTables{Database: database})
	if err != nil {
		return err
	}
	for _, name := range tables.Names {
		p, err := s.plan(name, protocol.Selection{})
		if err == nil {
			err = f(p)
		}
		if err != nil && !errors.Is(err, tablecatalog.ErrNotFound) {
			return err
		}
	}
	return nil
}

func (s *Service) plan(name string, selection protocol.Selection) (*Plan, error) {
	table, err := s.describe(name)
	if err != nil {
		return nil, err
	}
	keyed := len(table.Options.PrimaryKey) > 0
	ticket := protocol.Scan{
		Op: protocol.OpScan, Selection: selection, SchemaID: new(int16(len(table.Schemas) - 1)),
		Snapshot: keyed && !selection.Changes, MaxBytes: -1, Forward: true,
	}
	_, schema, err := checkScan(ticket, arrowcast.Positional(table.Schema()), keyed)
	if err != nil {
		return nil, err
	}
	p := &Plan{Table: table, Schema: schema, Rows: -1, snapshot: ticket.Snapshot}
	for _, placement := range table.Buckets {
		ticket.Bucket = placement.Bucket
		p.Tickets = append(p.Tickets, ticket)
	}
	return p, nil
}

// Pin fixes each bucket's range, so that a ticket returns the same rows each time. Current rows have no range.
func (s *Service) Pin(ctx context.Context, p *Plan) error {
	if p.snapshot {
		return nil
	}
	starts := make([]int64, len(p.Tickets))
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(16)
	for i := range p.Tickets {
		group.Go(func() error {
			return s.atLeader(groupCtx, p.Tickets[i].Bucket, func(peer Peer) (err error) {
				starts[i], err = s.pin(groupCtx, peer, &p.Tickets[i])
				return err
			})
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	if p.Table.ID == 0 { // the offsets of a topic have gaps
		return nil
	}
	p.Rows = 0
	for i, t := range p.Tickets {
		*t.To = starts[i] + min(*t.To-starts[i], valueOr(t.Limit, math.MaxInt64)-p.Rows)
		p.Rows += *t.To - starts[i]
	}
	return nil
}

// pin replaces a ticket's times and open end with offsets, and returns its first offset.
func (s *Service) pin(ctx context.Context, peer Peer, t *protocol.Scan) (int64, error) {
	offsetAt := func(ms *int64) (int64, error) {
		if peer != nil {
			return peer.OffsetForTimestamp(ctx, t.Bucket, *ms)
		}
		source, err := s.openSource(ctx, t.Bucket)
		if err != nil {
			return 0, err
		}
		return source.OffsetForTimestamp(ctx, *ms)
	}
	if t.Timestamp != nil {
		offset, err := offsetAt(t.Timestamp)
		if err != nil {
			return 0, err
		}
		t.Offset, t.Timestamp = &offset, nil
	}
	state, err := s.stateAt(ctx, peer, t.Bucket)
	from, to := valueOr(t.Offset, state.LogStart), min(valueOr(t.To, math.MaxInt64), state.HighWatermark)
	if err == nil && t.ToTimestamp != nil && *t.ToTimestamp <= s.o.Now().UnixMilli() {
		to, err = offsetAt(t.ToTimestamp)
	}
	if err != nil {
		return 0, err
	}
	if from < state.LogStart || from > state.HighWatermark {
		return 0, tablet.OutOfRange(from, state.LogStart, state.HighWatermark)
	}
	t.To, t.ToTimestamp = new(max(from, to)), nil
	return from, nil
}

func valueOr[T any](p *T, fallback T) T {
	if p == nil {
		return fallback
	}
	return *p
}
