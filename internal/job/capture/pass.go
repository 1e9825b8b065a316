package capture

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
)

const (
	sweepKeys      = 8192
	maxRecheckKeys = 4096
)

// planner decides what a repair reads next, and keeps the repairs within the capture's rate. Only the session's goroutine uses it.
type planner struct {
	o          *Options
	def        *definition
	log        *slog.Logger
	background *sync.WaitGroup
	conns      *connections
	position   *streamPosition
	tables     *tableSet
	rounds     *rounds
	readers    *readerPool

	throttledUntil time.Time
}

// planReading says what a table's repair reads next. If it sets no advance, it has changed the repair instead.
func (pl *planner) planReading(ctx context.Context, r *reading) error {
	t, work := r.table, r.repair
	switch {
	case work.isRefilling(), len(work.Passes) == 0 && len(work.Recheck) == 0:
		return pl.planFormerRows(ctx, r)
	case work.isRecheckNext():
		pl.planRecheck(r)
	case !work.hasWaited:
		return pl.awaitWriters(ctx, t)
	case r.layout.isMultiset():
		pl.planCensus(ctx, r)
	case pl.conns.servers.UsesStandby() && !work.hasMarker:
		r.advance = func(context.Context, *tableWrite) error {
			work.hasMarker = true
			return nil
		}
	case work.Passes[0].IsSweep:
		return pl.planSweep(r)
	default:
		pl.planRange(r)
	}
	return nil
}

func (pl *planner) queryOf(t *table) pgsource.Query {
	source := t.Shape.Source
	return pgsource.Query{
		Table: source, Key: t.Shape.key(), Publication: pl.def.Publication, MustSee: slices.Clone(pl.position.unseen),
		Check: func(now *pgsource.Table) error {
			if !sameDefinition(source, now) {
				return errOutdated
			}
			return nil
		},
	}
}

// throttle delays the next reading by the time that some rows may take.
func (pl *planner) throttle(rows int) {
	if pl.def.CopyRate > 0 {
		pl.throttledUntil = time.Now().Add(time.Duration(rows) * time.Second / time.Duration(pl.def.CopyRate))
	}
}

func (pl *planner) throttled(rows int) int {
	if pl.def.CopyRate > 0 {
		return int(min(int64(rows), pl.def.CopyRate/4+1))
	}
	return rows
}

// planFormerRows needs only a marker, since the rows come from the table that a rebuild replaces. A refill ends with a marker
// also for an empty table: the changes from before the migration, which need the defaults, precede it.
func (pl *planner) planFormerRows(ctx context.Context, r *reading) error {
	t, work := r.table, r.repair
	isRefilling, limit := work.isRefilling(), sweepKeys
	if isRefilling {
		limit = pl.throttled(sweepKeys)
	} else if work.Refill != nil && !pl.def.SoftDeletes { // the refill has stored them all
		pl.tables.finishRepair(t)
		return nil
	}
	rows, err := pl.nextFormerRows(ctx, t, limit)
	switch {
	case err != nil:
		return err
	case len(rows) > 0:
		r.advance = func(_ context.Context, w *tableWrite) error {
			w.formerRows = rows
			w.conversion = work.conversion
			work.formerRows.skip(len(rows))
			if isRefilling {
				work.Rows += int64(len(rows))
				pl.throttle(len(rows))
			}
			return nil
		}
	case isRefilling:
		r.advance = func(context.Context, *tableWrite) error {
			work.Refill.IsDone = true
			work.formerRows.stop()
			work.formerRows = nil
			work.conversion = nil
			return nil
		}
	default:
		pl.tables.finishRepair(t)
	}
	return nil
}

func (pl *planner) planRecheck(r *reading) {
	work := r.repair
	request := &chunkRequest{layout: r.layout, query: pl.queryOf(r.table)}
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

func (pl *planner) planSweep(r *reading) error {
	t, work := r.table, r.repair
	if work.sweep == nil {
		r.advance = func(ctx context.Context, _ *tableWrite) error {
			if err := pl.rounds.drain(ctx); err != nil || t.Repair != work {
				return err
			}
			work.sweep = pl.startSweep(ctx, t.target.table.Buckets, t.target.scanKeys)
			return nil
		}
		return nil
	}
	keys, err := work.sweep.peek(pl.throttled(sweepKeys))
	if err != nil {
		return fmt.Errorf("reading the keys of table %q: %w", t.Name, err)
	}
	if len(keys) == 0 {
		work.finishPass()
		return nil
	}
	request := &chunkRequest{layout: r.layout, query: pl.queryOf(t), keys: keys, onlyAbsent: true}
	r.read = request.read
	r.advance = func(context.Context, *tableWrite) error {
		work.sweep.skip(len(keys))
		return nil
	}
	return nil
}

func (pl *planner) planRange(r *reading) {
	work := r.repair
	p := &work.Passes[0]
	p.IsByKey = p.IsByKey || r.source.HidesSystemColumns
	request := &chunkRequest{layout: r.layout, query: pl.queryOf(r.table)}
	request.query.Partition = p.Partition
	request.query.After = p.After
	request.query.Limit = pl.throttled(cmp.Or(work.chunkRows, firstChunkRows))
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
func (pl *planner) awaitWriters(ctx context.Context, t *table) error {
	work := t.Repair
	if work.writers == nil && !work.Passes[0].hasBegun() && t.Shape.Source.IsMultiset() { // one census does the work of all
		work.Passes = []pass{{}}
	}
	if work.Kind == verifying || work.Passes[0].hasBegun() {
		work.hasWaited = true
		return nil
	}
	writers, err := pl.conns.control.Writers(ctx, t.Shape.Source)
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
