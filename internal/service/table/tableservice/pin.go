package tableservice

import (
	"context"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// concurrentPins is how many buckets are asked for their ranges at once. A search by time waits for the store at each step.
	concurrentPins = 40
	// maxPinTries is how often a read looks for a moment between two loads.
	maxPinTries = 100
)

// Pin fixes each bucket's range, so that a ticket returns the same rows each time or fails. Current rows have no range.
// Either way, the tickets return all rows of a SQL statement or none. For that it may plan the read again.
func (s *Plans) Pin(ctx context.Context, p *Plan) error {
	for range maxPinTries {
		pinAll := s.pinRanges
		if p.snapshot {
			pinAll = s.pinCurrentRows
		}
		lastCommits, err := pinAll(ctx, p)
		if err != nil || !s.needsWholeLoads(p) {
			return err
		}
		lastCommits = append(lastCommits, tablecatalog.LastCommit(s.meta.View(), meta.TableID(p.Table.ID)))
		if !slices.ContainsFunc(lastCommits, func(each uint64) bool { return !p.loads.isWhole(each) }) {
			return nil
		}
		if err := s.planAgain(ctx, p); err != nil {
			return err
		}
	}
	return Errorf(Unavailable, "statements have followed each other in table %q without a gap in which to begin the read; try again", p.Table.Name)
}

func (s *Plans) needsWholeLoads(p *Plan) bool {
	return p.Table.ID != 0 && p.at == nil
}

// planAgain replaces a plan once the loads that have disturbed it have ended.
func (s *Plans) planAgain(ctx context.Context, p *Plan) error {
	began := s.seen.mark(s.meta.View())
	s.access.catchUp(ctx)
	if err := s.access.awaitLoadsToRead(ctx, p.Table.Name); err != nil {
		return err
	}
	next, err := s.plan(ctx, p.Table.Name, p.selection)
	if err != nil {
		return err
	}
	if !next.Table.Schema().Equal(p.Table.Schema()) {
		return Errorf(Aborted, "the columns of %s have changed; read it again", p.Table.Name)
	}
	if len(p.Tickets) > 0 && !p.Tickets[0].Merge {
		next.KeepStoredBatches()
	}
	*p = *next
	p.began = began
	return nil
}

// pinCurrentRows notes in each ticket where its changelog ends, so that a scan can undo a load that commits before it begins.
func (s *Plans) pinCurrentRows(ctx context.Context, p *Plan) (lastCommits []uint64, _ error) {
	if !s.needsWholeLoads(p) {
		return nil, nil
	}
	states, err := s.buckets.statesOfRemaining(ctx, p.ticketBuckets())
	p.ends = make([]bucketEnd, len(states))
	for i, state := range states {
		p.ends[i].id = bucketID(p.Tickets[i].Bucket)
		p.Tickets[i].Planned = &flightrpc.Planned{LastCommit: p.loads.lastCommit}
		if state != nil {
			p.ends[i].offset = state.HighWatermark - state.Unapplied
			p.Tickets[i].Planned.Offset = state.HighWatermark
			lastCommits = append(lastCommits, state.LastCommit)
		}
	}
	return lastCommits, err
}

func (p *Plan) ticketBuckets() []protocol.Bucket {
	buckets := make([]protocol.Bucket, len(p.Tickets))
	for i, t := range p.Tickets {
		buckets[i] = t.Bucket
	}
	return buckets
}

// pinRanges returns the LastCommit that each leader has reported.
func (s *Plans) pinRanges(ctx context.Context, p *Plan) (lastCommits []uint64, _ error) {
	lastCommits = slices.Repeat([]uint64{p.loads.lastCommit}, len(p.Tickets))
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
			err := s.nodes.atLeader(ctx, t.Bucket, func(peer Peer) (err error) {
				lastCommits[i], err = s.pinAt(ctx, peer, t)
				return err
			})
			if s.access.partitionGone(ctx, t.Bucket, err) {
				setRange(t, 0, 0)
				lastCommits[i] = p.loads.lastCommit
				return nil
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	if err := p.checkReached(); err != nil {
		return nil, err
	}
	if s.needsWholeLoads(p) {
		p.ends = make([]bucketEnd, len(p.Tickets))
		for i, t := range p.Tickets {
			p.ends[i] = bucketEnd{id: bucketID(t.Bucket), offset: *t.To}
		}
	}
	p.countPinned()
	return lastCommits, nil
}

// countPinned sets the number of rows, if the ranges tell it, and ends them at the limit.
func (p *Plan) countPinned() {
	if p.Table.ID == 0 || (len(p.Tickets) > 0 && p.Tickets[0].Filter != "") { // the offsets of a topic have gaps
		return
	}
	p.Rows = 0
	for _, t := range p.Tickets {
		*t.To = *t.Offset + min(*t.To-*t.Offset, valueOr(t.Limit, math.MaxInt64)-p.Rows)
		p.Rows += *t.To - *t.Offset
	}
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
func (s *Plans) pinAt(ctx context.Context, peer Peer, t *flightrpc.Scan) (lastCommit uint64, _ error) {
	offsetAt := func(ms int64) (int64, error) { return s.buckets.offsetAt(ctx, peer, t.Bucket, ms) }
	err := pin(t, s.now().UnixMilli(), offsetAt, func() (protocol.BucketState, error) {
		state, err := s.buckets.stateAt(ctx, peer, t.Bucket)
		lastCommit = state.LastCommit
		return state, err
	})
	return lastCommit, err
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
