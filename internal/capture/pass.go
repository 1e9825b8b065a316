package capture

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/capture/pgsource"
)

const (
	sweepKeys      = 8192
	maxRecheckKeys = 4096
)

// planReading says what a table's repair reads next. If it sets no advance, it has changed the repair instead.
func (s *session) planReading(ctx context.Context, r *reading) error {
	t, work := r.table, r.repair
	switch {
	case work.isRefilling():
		return s.planRefill(ctx, r)
	case len(work.Passes) == 0 && len(work.Recheck) == 0:
		return s.planFormerRows(ctx, r)
	case work.isRecheckNext():
		s.planRecheck(r)
	case !work.hasWaited:
		return s.awaitWriters(ctx, t)
	case r.layout.isMultiset():
		s.planCensus(ctx, r)
	case s.servers.UsesStandby() && !work.hasMarker:
		r.advance = func(context.Context, *tableWrite) error {
			work.hasMarker = true
			return nil
		}
	case work.Passes[0].IsSweep:
		return s.planSweep(r)
	default:
		s.planRange(r)
	}
	return nil
}

func (s *session) queryOf(t *table) pgsource.Query {
	source := t.Shape.Source
	return pgsource.Query{
		Table: source, Key: t.Shape.key(), Publication: s.def.Publication, MustSee: slices.Clone(s.unseen),
		Check: func(now *pgsource.Table) error {
			if !sameDefinition(source, now) {
				return errOutdated
			}
			return nil
		},
	}
}

func (s *session) throttled(rows int) int {
	if s.def.CopyRate > 0 {
		return int(min(int64(rows), s.def.CopyRate/4+1))
	}
	return rows
}

// planFormerRows needs only a marker, since the rows are those of the table that a rebuild replaces.
func (s *session) planFormerRows(ctx context.Context, r *reading) error {
	t, work := r.table, r.repair
	if work.Refill != nil && !s.def.SoftDeletes { // the refill has stored them all
		s.finishRepair(t)
		return nil
	}
	rows, err := s.nextFormerRows(ctx, t, sweepKeys)
	if err != nil {
		return err
	}
	if len(rows) == 0 {
		s.finishRepair(t)
		return nil
	}
	r.advance = func(_ context.Context, w *tableWrite) error {
		w.formerRows = rows
		w.conversion = work.conversion
		work.formerRows.skip(len(rows))
		return nil
	}
	return nil
}

func (s *session) planRecheck(r *reading) {
	work := r.repair
	request := &chunkRequest{layout: r.layout, query: s.queryOf(r.table)}
	work.rechecking = min(len(work.Recheck), max(work.recheckRows, recheckKeys))
	for _, key := range work.Recheck[:work.rechecking] {
		request.keys = append(request.keys, string(key))
	}
	r.isRecheck = true
	r.read = request.read
	r.advance = func(_ context.Context, w *tableWrite) error {
		work.Recheck = work.Recheck[len(request.keys):]
		work.rechecking = 0
		work.recheckRows = min(nextChunkRows(w.chunk.rows, w.chunk.bytes), maxRecheckKeys)
		return nil
	}
}

func (s *session) planSweep(r *reading) error {
	t, work := r.table, r.repair
	if work.sweep == nil {
		r.advance = func(ctx context.Context, _ *tableWrite) error {
			if err := s.drain(ctx); err != nil || t.Repair != work {
				return err
			}
			work.sweep = s.startSweep(ctx, t.target.table.Buckets, t.target.scanKeys)
			return nil
		}
		return nil
	}
	keys, err := work.sweep.peek(s.throttled(sweepKeys))
	if err != nil {
		return fmt.Errorf("reading the keys of table %q: %w", t.Name, err)
	}
	if len(keys) == 0 {
		work.finishPass()
		return nil
	}
	request := &chunkRequest{layout: r.layout, query: s.queryOf(t), keys: keys, onlyAbsent: true}
	r.read = request.read
	r.advance = func(context.Context, *tableWrite) error {
		work.sweep.skip(len(keys))
		return nil
	}
	return nil
}

func (s *session) planRange(r *reading) {
	work := r.repair
	p := &work.Passes[0]
	p.IsByKey = p.IsByKey || r.source.HidesSystemColumns
	request := &chunkRequest{layout: r.layout, query: s.queryOf(r.table)}
	request.query.Partition = p.Partition
	request.query.After = p.After
	request.query.Limit = s.throttled(cmp.Or(work.chunkRows, firstChunkRows))
	if p.isPhysical() {
		request.place = new(p.Place)
	}
	var took time.Duration
	r.read = func(ctx context.Context, conn *pgsource.Conn) (*chunk, error) {
		began := time.Now()
		c, err := request.read(ctx, conn)
		took = time.Since(began)
		return c, err
	}
	r.advance = func(_ context.Context, w *tableWrite) error {
		c, p := w.chunk, &work.Passes[0]
		work.Rows += int64(c.rows)
		work.chunkRows = nextChunkRows(c.rows, c.bytes)
		switch {
		case request.place != nil:
			p.Place = c.next
		case took > pgsource.ChunkTime:
			work.chunkRows = min(work.chunkRows, max(int(time.Duration(c.rows)*pgsource.ChunkTime/took), firstChunkRows))
			p.After = c.last
		default:
			p.After = c.last
		}
		if c.isLast || (p.isPhysical() && p.isPartial() && p.Place.Reaches(p.Until)) {
			work.finishPass()
		}
		return nil
	}
}

// awaitWriters holds a pass back until the transactions have ended that were writing to the table before it. The stream may lack
// their changes, as when the table was not published yet, and a snapshot would too.
func (s *session) awaitWriters(ctx context.Context, t *table) error {
	work := t.Repair
	if work.writers == nil && !work.Passes[0].hasBegun() && t.Shape.Source.IsMultiset() { // one census does the work of all
		work.Passes = []pass{{}}
	}
	if work.Kind == verifying || work.Passes[0].hasBegun() {
		work.hasWaited = true
		return nil
	}
	writers, err := s.control.Writers(ctx, t.Shape.Source)
	if err != nil {
		return err
	}
	if work.writers != nil {
		writers = slices.DeleteFunc(writers, func(id string) bool { return !slices.Contains(work.writers, id) })
		work.Waiting = "waiting for an open transaction that has written to the source's table"
		t.isDirty = true
	}
	work.writers = writers
	work.hasWaited = len(writers) == 0
	if work.hasWaited {
		work.Waiting = ""
	} else {
		work.retryAfter = time.Now().Add(retryInterval)
	}
	return nil
}
