package capture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
)

const (
	// maxLoggedBytes bounds the changes that wait for a chunk to be read. Beyond it, the stream waits.
	maxLoggedBytes = 8 << 20
	// maxReaders bounds the tables that are read at once, each over a connection of its own.
	maxReaders    = 4
	retryInterval = 200 * time.Millisecond
	maxFailures   = 5
)

// reading is a chunk between its query and its marker. A table has at most one.
type reading struct {
	table *table
	// The chunk is dropped if the table no longer has these, or if isVoid is set. census may be nil.
	repair *repair
	layout *layout
	source *pgsource.Table
	census *census
	isVoid bool

	// read runs in the background. It is nil if only a marker is needed, and gets no connection if there is a census.
	read func(context.Context, *pgsource.Conn) (*chunk, error)
	// advance moves the repair on, at the marker.
	advance   func(context.Context, *tableWrite) error
	isRecheck bool

	// log has the changes of the table until there is a chunk.
	log         []loggedChange
	loggedBytes int
	chunk       *chunk
}

type readResult struct {
	reading *reading
	conn    *pgsource.Conn // may be nil
	chunk   *chunk
	err     error
}

// connectFailure is the error from opening a connection for reading, which may be one too many. lostConnection has ended one.
type (
	connectFailure struct{ error }
	lostConnection struct{ error }
)

func failureOn(conn *pgsource.Conn, err error) error {
	if err != nil && conn.IsClosed() {
		return lostConnection{err}
	}
	return err
}

type loggedChange struct {
	xid    uint32
	change change
}

func (r *reading) isCurrent() bool {
	t := r.table
	return !r.isVoid && t.Repair == r.repair && t.target != nil && t.target.layout == r.layout && (r.census == nil || r.census == r.repair.census)
}

// readerPool runs the queries of readings in the background, and owns their connections between them. Only the session's
// goroutine calls its methods.
type readerPool struct {
	log        *slog.Logger
	background *sync.WaitGroup
	conns      *connections

	idle []*pgsource.Conn
	// results gets one for each reading that was started.
	results chan readResult
	// refused counts the connections that the source has refused.
	refused int
}

func (p *readerPool) start(ctx context.Context, r *reading) {
	result := readResult{reading: r}
	if last := len(p.idle) - 1; last >= 0 && r.census == nil {
		result.conn = p.idle[last]
		p.idle = p.idle[:last]
	}
	p.background.Go(func() {
		result.err = supervisor.Guard(p.log, func() error { return result.fill(ctx, p.conns.servers.Stream) })
		p.results <- result
	})
}

func (result *readResult) fill(ctx context.Context, address pgsource.Address) (err error) {
	r := result.reading
	if r.census != nil {
		result.chunk, err = r.read(ctx, nil)
		return err
	}
	if result.conn == nil {
		result.conn, err = pgsource.Connect(ctx, address)
		if err != nil {
			return connectFailure{err}
		}
	}
	result.chunk, err = r.read(ctx, result.conn)
	return failureOn(result.conn, err)
}

// release takes the connection of a result, which may be nil.
func (p *readerPool) release(conn *pgsource.Conn) {
	if conn != nil && !conn.IsClosed() {
		p.idle = append(p.idle, conn)
	}
}

// useFewer lets a session go on within the source's limit of connections.
func (p *readerPool) useFewer(refusal error) error {
	if p.refused == maxReaders-1 {
		return refusal
	}
	p.refused++
	return nil
}

func (p *readerPool) closeIdle(n int) {
	for _, conn := range p.idle[:min(n, len(p.idle))] {
		conn.Close()
	}
	p.idle = p.idle[min(n, len(p.idle)):]
}

// reset closes the idle connections, and lets the next repairs try all again.
func (p *readerPool) reset() {
	p.closeIdle(len(p.idle))
	p.refused = 0
}

// close must follow the end of the background work.
func (p *readerPool) close() {
	for len(p.results) > 0 {
		if conn := (<-p.results).conn; conn != nil {
			conn.Close()
		}
	}
	p.reset()
}

// repairer takes the chunks of repairs from their queries, through their markers, to the rounds. It owns the tables' readings.
// Only the session's goroutine uses it.
type repairer struct {
	def     *definition
	conns   *connections
	markers *markers
	timers  *timers
	tables  *tableSet
	rounds  *rounds
	catalog *catalogWatcher
	planner *planner
	readers *readerPool

	// readings counts those that have begun, and have neither failed nor reached their marker.
	readings int
}

// countReaders returns the tables that are being read. A census counts also between its chunks, since it holds a sort.
func (rp *repairer) countReaders() int {
	n := rp.readings
	for _, t := range rp.tables.byName {
		if t.reading == nil && t.Repair != nil && t.Repair.census != nil {
			n++
		}
	}
	return n
}

// nextRepair returns the smallest table that can go on, so that a large one does not hold up many small ones. If there is none,
// it returns when to ask again, or the zero time.
func (rp *repairer) nextRepair(now time.Time) (next *table, later time.Time) {
	if rp.def.CopyRate > 0 && rp.readings > 0 {
		return nil, later
	}
	isFull := rp.countReaders() >= maxReaders-rp.readers.refused
	for _, t := range rp.tables.byName {
		if t.target == nil {
			continue
		}
		t.startVerification()
		if t.Repair == nil || t.reading != nil || (isFull && t.Repair.census == nil) {
			continue
		}
		due := t.Repair.retryAfter
		if due.Before(rp.planner.throttledUntil) {
			due = rp.planner.throttledUntil
		}
		switch {
		case due.After(now) && (later.IsZero() || due.Before(later)):
			later = due
		case due.After(now):
		case next == nil || cmp.Or(cmp.Compare(t.Shape.Source.Rows, next.Shape.Source.Rows), cmp.Compare(t.Name, next.Name)) < 0:
			next = t
		}
	}
	return next, later
}

// startReading begins the next chunks of the tables that need one, and sets the timer for the next try.
func (rp *repairer) startReading(ctx context.Context) error {
	for {
		t, later := rp.nextRepair(time.Now())
		if t == nil {
			if !later.IsZero() {
				rp.timers.readAfter(time.Until(later))
			}
			return nil
		}
		if err := rp.startChunk(ctx, t); err != nil {
			return err
		}
	}
}

// startChunk starts a reading, or else changes the repair so that it is not chosen again in vain.
func (rp *repairer) startChunk(ctx context.Context, t *table) error {
	r := &reading{table: t, repair: t.Repair, layout: t.target.layout, source: t.Shape.Source}
	if err := rp.planner.planReading(ctx, r); err != nil || r.advance == nil {
		return err
	}
	t.reading = r
	rp.readings++
	if r.read == nil {
		return rp.receiveChunk(ctx, readResult{reading: r, chunk: &chunk{layout: r.layout}})
	}
	rp.readers.start(ctx, r)
	return nil
}

// receiveChunk takes the result of a reading, and emits its marker.
func (rp *repairer) receiveChunk(ctx context.Context, result readResult) error {
	r := result.reading
	rp.readers.release(result.conn)
	if result.err != nil {
		rp.endReading(r)
		return rp.readingFailed(ctx, r, result.err)
	}
	r.chunk = result.chunk
	r.chunk.isOfStandby = rp.conns.servers.UsesStandby()
	for i := range r.log {
		r.chunk.apply(r.log[i].xid, &r.log[i].change)
	}
	r.log = nil
	if !r.isRecheck { // rechecks must keep up with the writes that cause them
		rp.planner.throttle(r.chunk.rows)
	}
	return rp.markers.emit(ctx, func(ctx context.Context) error { return rp.reachChunk(ctx, r) })
}

func (rp *repairer) endReading(r *reading) {
	r.table.reading = nil
	rp.readings--
	rp.timers.readAfter(0)
}

func (rp *repairer) readingFailed(ctx context.Context, r *reading, err error) error {
	if !r.isCurrent() {
		return nil
	}
	t, work := r.table, r.repair
	work.stopCensus()
	if refused, isRefused := errors.AsType[connectFailure](err); isRefused {
		return rp.readers.useFewer(refused.error)
	}
	if lost, isLost := errors.AsType[lostConnection](err); isLost {
		return lost.error
	}
	if value, isMisfit := errors.AsType[*misfit](err); isMisfit {
		rp.tables.takeMisfit(t, value)
		return nil
	}
	if r.census != nil && r.census.snapshot.Load() != nil { // it had begun to read
		work.wasInterrupted = true
	}
	work.retryAfter = time.Now().Add(retryInterval)
	t.isDirty = true
	switch {
	case pgsource.IsLocked(err):
		work.Waiting = "waiting for a lock on the source's table"
		return nil
	case errors.Is(err, pgsource.ErrInvisible):
		work.Waiting = err.Error()
		return nil
	case errors.Is(err, pgsource.ErrRewritten):
		work.restartRelation()
	case errors.Is(err, errOutdated):
	case work.failures == maxFailures:
		rp.tables.stop(t, fmt.Sprintf("reading the source's table fails: %v; once that is fixed, run: tidemark capture resume %s", err, rp.def.Name))
	default:
		work.failures++
		work.chunkRows = firstChunkRows
	}
	if err := rp.catalog.reread(ctx); err != nil {
		return err
	}
	// After a pause, a table that changes often would have changed again.
	if !sameDefinition(r.source, t.Shape.Source) {
		work.retryAfter = time.Time{}
	}
	return nil
}

// noteChange passes a change of the stream to what reads its table.
func (rp *repairer) noteChange(ctx context.Context, t *table, xid uint32, c *change) error {
	r := t.reading
	switch {
	case t.Repair != nil && t.Repair.census != nil:
		t.Repair.census.note(xid, c)
		if len(t.Repair.census.changed) > maxChangedHashes {
			t.Repair.stopCensus()
			t.Repair.Waiting = "the source's table has no key, and changes faster than it can be sorted; give it a key"
			t.isDirty = true
		}
	case r == nil || !r.isCurrent():
	case r.chunk != nil:
		r.chunk.apply(xid, c)
	default:
		r.log = append(r.log, loggedChange{xid, *c})
		r.loggedBytes += len(c.row) + 100 // about the size of the struct
		for r.loggedBytes > maxLoggedBytes && r.chunk == nil && t.reading == r {
			if err := rp.receiveChunk(ctx, <-rp.readers.results); err != nil {
				return err
			}
		}
	}
	return nil
}

// reachChunk is called at the marker of a reading. The repair moves on at once, but is saved only after the round.
func (rp *repairer) reachChunk(ctx context.Context, r *reading) error {
	t, work := r.table, r.repair
	if err := rp.rounds.flushChunk(ctx, t); err != nil {
		return err
	}
	rp.endReading(r)
	if !r.isCurrent() {
		return nil
	}
	if work.Kind == verifying {
		r.chunk.verification = t.Verification
	}
	work.markNew(r.chunk)
	w := rp.rounds.addChunk(t, r.chunk)
	work.Waiting = ""
	work.failures = 0
	work.hasRechecked = r.isRecheck
	t.isDirty = true
	if err := r.advance(ctx, w); err != nil {
		return err
	}
	// The next chunk is read while this one waits for the running round.
	if err := rp.startReading(ctx); err != nil {
		return err
	}
	return rp.rounds.startIfFull(ctx)
}
