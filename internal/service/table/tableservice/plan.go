package tableservice

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// concurrentPins is how many buckets are asked for their ranges at once. A search by time waits for the store at each step.
const concurrentPins = 40

// Plan is a read of a table or topic, as one ticket for each bucket that may have rows that match.
type Plan struct {
	Table *protocol.Table
	// Schema has the columns of the result.
	Schema *arrow.Schema
	// Tickets has the order of Table.Buckets. Any node serves them.
	Tickets []flightrpc.Scan
	// Rows is the number of rows of the result, or -1 if it is unknown.
	Rows int64

	snapshot bool
	at       map[meta.BucketID]protocol.BucketOffset // nil unless the read is at offsets
	buckets  []protocol.Placement                    // of the tickets
	counters protocol.ScanCounters
}

// Plans turns a read of a table into tickets, fixes their ranges, and counts their rows.
type Plans struct {
	access  *Access
	nodes   *Nodes
	listing *Catalog
	feeds   *Feeds
	buckets *Buckets
	scans   *Scans
	meta    *meta.Log
	catalog *tablecatalog.Catalog
	tablets *tablethost.Host
	now     func() time.Time
	hooks   *Hooks
}

// KeepStoredBatches makes the tickets return each stored batch by itself instead of merging small ones.
func (p *Plan) KeepStoredBatches() {
	for i := range p.Tickets {
		p.Tickets[i].Merge = false
	}
}

// Plan authorizes and checks a read. Its tickets read up to the high watermark that they find; see [Plans.Pin].
func (s *Plans) Plan(ctx context.Context, name string, selection flightrpc.Selection) (*Plan, error) {
	if err := s.access.authorizeRead(ctx, flightrpc.OpRead, name); err != nil {
		return nil, err
	}
	s.access.awaitLoadsToRead(ctx, protocol.FullName(name))
	p, err := s.plan(s.nameAt(name, selection.At), selection)
	if err == nil {
		warning.AddAll(ctx, flightrpc.ChangelogWarnings(p.Table, selection.Timestamp, selection.ToTimestamp))
	}
	return p, err
}

// PlanAll calls f with a read of each table that [Catalog.ListTables] returns.
func (s *Plans) PlanAll(ctx context.Context, database string, f func(*Plan) error) error {
	tables, err := s.listing.ListTables(ctx, flightrpc.ListTables{Database: database})
	if err != nil {
		return err
	}
	for _, name := range tables.Names {
		p, err := s.plan(name, flightrpc.Selection{})
		if err == nil {
			err = f(p)
		}
		if err != nil && !errors.Is(err, tablecatalog.ErrNotFound) {
			return err
		}
	}
	return nil
}

func (s *Plans) plan(name string, selection flightrpc.Selection) (*Plan, error) {
	table, err := s.listing.describe(name)
	if err != nil {
		return nil, err
	}
	predicate, err := compileFilter(selection, table.Schema(), s.now())
	if err != nil {
		return nil, err
	}
	if selection.Filter, err = s.fixFilter(selection.Filter); err != nil {
		return nil, err
	}
	keyed := len(table.Options.PrimaryKey) > 0
	ticket := flightrpc.Scan{
		Op: flightrpc.OpScan, Selection: selection, SchemaID: new(int16(len(table.Schemas) - 1)),
		Snapshot: keyed && !selection.Changes, MaxBytes: -1, Forward: true, Merge: true,
	}
	ticket.At = nil
	_, schema, err := checkScan(ticket, arrowcast.Positional(table.Schema()), keyed)
	if err != nil {
		return nil, err
	}
	p := &Plan{Table: table, Schema: schema, Rows: -1, snapshot: ticket.Snapshot}
	p.buckets, p.counters = routing.NewPruner(table, predicate).Prune(table.Buckets)
	if len(selection.At) > 0 {
		if p.at, err = s.offsetsByBucket(table, selection); err != nil {
			return nil, err
		}
		p.keepBucketsAt()
	}
	if len(p.buckets) == 0 && len(table.Buckets) > 0 { // many clients cannot make a result of no endpoints
		p.at = nil
		p.buckets = table.Buckets[:1]
		ticket.Selection = flightrpc.Selection{Columns: selection.Columns, Changes: selection.Changes, Limit: new(int64(0))}
	}
	for _, placement := range p.buckets {
		ticket.Bucket = placement.Bucket
		if p.at != nil {
			endAt(&ticket, p.at[bucketID(ticket.Bucket)])
		}
		p.Tickets = append(p.Tickets, ticket)
	}
	return p, nil
}

// Pin fixes each bucket's range, so that a ticket returns the same rows each time or fails. Current rows have no range.
func (s *Plans) Pin(ctx context.Context, p *Plan) error {
	if p.snapshot {
		return nil
	}
	current := s.access.catchUp(ctx)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentPins)
	for i := range p.Tickets {
		t := &p.Tickets[i]
		t.Pinned = true
		if current && s.pinIdle(t) {
			continue
		}
		group.Go(func() error {
			err := s.nodes.atLeader(ctx, t.Bucket, func(peer Peer) error { return s.pinAt(ctx, peer, t) })
			if s.access.partitionGone(ctx, t.Bucket, err) {
				setRange(t, 0, 0)
				return nil
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	if err := p.checkReached(); err != nil {
		return err
	}
	if p.Table.ID == 0 || (len(p.Tickets) > 0 && p.Tickets[0].Filter != "") { // the offsets of a topic have gaps
		return nil
	}
	p.Rows = 0
	for _, t := range p.Tickets {
		*t.To = *t.Offset + min(*t.To-*t.Offset, valueOr(t.Limit, math.MaxInt64)-p.Rows)
		p.Rows += *t.To - *t.Offset
	}
	return nil
}

// pinIdle pins a ticket from the metadata alone, if that describes its bucket and resolves its times.
func (s *Plans) pinIdle(t *flightrpc.Scan) bool {
	id := bucketID(t.Bucket)
	summary, epoch, idle := s.tablets.Idle(id)
	if !idle {
		return false
	}
	now := s.now().UnixMilli()
	resolves := func(ms int64) bool {
		extent, err := tablethost.ExtentOf(s.meta.View(), id)
		inLog := err == nil && extent.Start == summary.LogStart
		_, known := summary.OffsetForTimestamp(ms)
		return known && inLog && ms <= now
	}
	if t.Timestamp != nil && !resolves(*t.Timestamp) {
		return false
	}
	if t.ToTimestamp != nil && *t.ToTimestamp <= now && !resolves(*t.ToTimestamp) {
		return false
	}
	offsetAt := func(ms int64) (int64, error) {
		offset, _ := summary.OffsetForTimestamp(ms)
		return offset, nil
	}
	describe := func() (protocol.BucketState, error) {
		return s.buckets.withExtent(id, stateOf(summary, epoch, false)), nil
	}
	return pin(t, now, offsetAt, describe) == nil
}

// pinAt pins a ticket with the help of a peer, or of this node if that is nil.
func (s *Plans) pinAt(ctx context.Context, peer Peer, t *flightrpc.Scan) error {
	offsetAt := func(ms int64) (int64, error) { return s.buckets.offsetAt(ctx, peer, t.Bucket, ms) }
	return pin(t, s.now().UnixMilli(), offsetAt, func() (protocol.BucketState, error) { return s.buckets.stateAt(ctx, peer, t.Bucket) })
}

// pin replaces a ticket's times and open ends with offsets. After an error the ticket is unchanged.
func pin(t *flightrpc.Scan, nowMs int64, offsetAt func(ms int64) (int64, error), describe func() (protocol.BucketState, error)) error {
	start := t.Offset
	if t.Timestamp != nil {
		offset, err := offsetAt(*t.Timestamp)
		if err != nil {
			return err
		}
		start = &offset
	}
	state, err := describe()
	if err != nil {
		return err
	}
	from, to := valueOr(start, state.LogStart), min(valueOr(t.To, math.MaxInt64), state.HighWatermark)
	if t.ToTimestamp != nil && *t.ToTimestamp <= nowMs {
		if to, err = offsetAt(*t.ToTimestamp); err != nil {
			return err
		}
	}
	if from < state.LogStart || from > state.HighWatermark {
		return logtablet.OutOfRange(from, state.LogStart, state.HighWatermark)
	}
	setRange(t, from, max(from, to))
	return nil
}

func setRange(t *flightrpc.Scan, from, to int64) {
	t.Offset, t.Timestamp, t.To, t.ToTimestamp = &from, nil, &to, nil
}

func valueOr[T any](p *T, fallback T) T {
	if p == nil {
		return fallback
	}
	return *p
}

// fixFilter prepares a filter for the tickets of a plan, which any node may get.
func (s *Plans) fixFilter(text string) (string, error) {
	if text == "" {
		return "", nil
	}
	return filter.FixTime(text, s.now())
}
