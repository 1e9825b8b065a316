package capture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/placement/supervisor"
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

// connectFailure is that of a connection for reading, which may be one too many. lostConnection has ended one.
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

// countReaders returns the tables that are being read. A census counts also between its chunks, since it holds a sort.
func (s *session) countReaders() int {
	n := s.readings
	for _, t := range s.tables {
		if t.reading == nil && t.Repair != nil && t.Repair.census != nil {
			n++
		}
	}
	return n
}

func (s *session) closeIdleReaders(n int) {
	for _, conn := range s.idleReaders[:min(n, len(s.idleReaders))] {
		conn.Close()
	}
	s.idleReaders = s.idleReaders[min(n, len(s.idleReaders)):]
}

// nextRepair returns the smallest table that can go on, so that a large one does not hold up many small ones. If there is none,
// it returns when to ask again, or the zero time.
func (s *session) nextRepair(now time.Time) (next *table, later time.Time) {
	if s.def.CopyRate > 0 && s.readings > 0 {
		return nil, later
	}
	isFull := s.countReaders() >= maxReaders-s.refusedReaders
	for _, t := range s.tables {
		if t.target == nil {
			continue
		}
		t.startVerification()
		if t.Repair == nil || t.reading != nil || (isFull && t.Repair.census == nil) {
			continue
		}
		due := t.Repair.retryAfter
		if due.Before(s.throttledUntil) {
			due = s.throttledUntil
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
func (s *session) startReading(ctx context.Context) error {
	for {
		t, later := s.nextRepair(time.Now())
		if t == nil {
			if !later.IsZero() {
				s.readTimer.Reset(time.Until(later))
			}
			return nil
		}
		if err := s.startChunk(ctx, t); err != nil {
			return err
		}
	}
}

// startChunk starts a reading, or else changes the repair so that it is not chosen again in vain.
func (s *session) startChunk(ctx context.Context, t *table) error {
	r := &reading{table: t, repair: t.Repair, layout: t.target.layout, source: t.Shape.Source}
	if err := s.planReading(ctx, r); err != nil || r.advance == nil {
		return err
	}
	t.reading = r
	s.readings++
	if r.read == nil {
		return s.receiveChunk(ctx, readResult{reading: r, chunk: &chunk{layout: r.layout}})
	}
	result := readResult{reading: r}
	if last := len(s.idleReaders) - 1; last >= 0 && r.census == nil {
		result.conn = s.idleReaders[last]
		s.idleReaders = s.idleReaders[:last]
	}
	s.background.Go(func() {
		result.err = supervisor.Guard(s.log, func() error { return result.fill(ctx, s.servers.Stream) })
		s.results <- result
	})
	return nil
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

// receiveChunk takes the result of a reading, and emits its marker.
func (s *session) receiveChunk(ctx context.Context, result readResult) error {
	r := result.reading
	if result.conn != nil && !result.conn.IsClosed() {
		s.idleReaders = append(s.idleReaders, result.conn)
	}
	if result.err != nil {
		s.endReading(r)
		return s.readingFailed(ctx, r, result.err)
	}
	r.chunk = result.chunk
	r.chunk.isOfStandby = s.servers.UsesStandby()
	for i := range r.log {
		r.chunk.apply(r.log[i].xid, &r.log[i].change)
	}
	r.log = nil
	if !r.isRecheck { // rechecks must keep up with the writes that cause them
		s.throttle(r.chunk.rows)
	}
	marker := s.newMarker()
	s.marked[marker] = r
	return s.control.Emit(ctx, marker)
}

// throttle delays the next reading by the time that some rows may take.
func (s *session) throttle(rows int) {
	if s.def.CopyRate > 0 {
		s.throttledUntil = time.Now().Add(time.Duration(rows) * time.Second / time.Duration(s.def.CopyRate))
	}
}

func (s *session) endReading(r *reading) {
	r.table.reading = nil
	s.readings--
	s.readTimer.Reset(0)
}

func (s *session) readingFailed(ctx context.Context, r *reading, err error) error {
	if !r.isCurrent() {
		return nil
	}
	t, work := r.table, r.repair
	work.stopCensus()
	if refused, isRefused := errors.AsType[connectFailure](err); isRefused {
		return s.useFewerReaders(refused.error)
	}
	if lost, isLost := errors.AsType[lostConnection](err); isLost {
		return lost.error
	}
	if value, isMisfit := errors.AsType[*misfit](err); isMisfit {
		s.takeMisfit(t, value)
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
		s.stopTable(t, fmt.Sprintf("reading the source's table fails: %v; once that is mended, run: tidemark capture resume %s", err, s.def.Name))
	default:
		work.failures++
		work.chunkRows = firstChunkRows
	}
	s.digest = ""
	if err := s.checkCatalog(ctx); err != nil {
		return err
	}
	// After a pause, a table that changes often would have changed again.
	if !sameDefinition(r.source, t.Shape.Source) {
		work.retryAfter = time.Time{}
	}
	return nil
}

// useFewerReaders lets a session go on within the source's limit of connections.
func (s *session) useFewerReaders(refusal error) error {
	if s.refusedReaders == maxReaders-1 {
		return refusal
	}
	s.refusedReaders++
	return nil
}

// noteChange passes a change of the stream to what reads its table.
func (s *session) noteChange(ctx context.Context, t *table, c *change) error {
	r := t.reading
	switch {
	case t.Repair != nil && t.Repair.census != nil:
		t.Repair.census.note(s.current.Xid, c)
		if len(t.Repair.census.changed) > maxChangedHashes {
			t.Repair.stopCensus()
			t.Repair.Waiting = "the source's table has no key, and changes faster than it can be sorted; give it a key"
			t.isDirty = true
		}
	case r == nil || !r.isCurrent():
	case r.chunk != nil:
		r.chunk.apply(s.current.Xid, c)
	default:
		r.log = append(r.log, loggedChange{s.current.Xid, *c})
		r.loggedBytes += len(c.row) + 100 // about the size of the struct
		for r.loggedBytes > maxLoggedBytes && r.chunk == nil && t.reading == r {
			if err := s.receiveChunk(ctx, <-s.results); err != nil {
				return err
			}
		}
	}
	return nil
}

// reachChunk is called at the marker of a reading. The repair moves on at once, but is saved only after the round.
func (s *session) reachChunk(ctx context.Context, r *reading) error {
	t, work := r.table, r.repair
	if err := s.flushChunk(ctx, t); err != nil {
		return err
	}
	s.endReading(r)
	if !r.isCurrent() {
		return nil
	}
	if work.Kind == verifying {
		r.chunk.verification = t.Verification
	}
	work.markNew(r.chunk)
	w := s.rounds.writeOf(t)
	w.chunk = r.chunk
	w.at = s.point()
	s.rounds.chunkBytes += r.chunk.bytes
	work.Waiting = ""
	work.failures = 0
	work.hasRechecked = r.isRecheck
	t.isDirty = true
	if err := r.advance(ctx, w); err != nil {
		return err
	}
	// The next chunk is read while this one waits for the running round.
	if err := s.startReading(ctx); err != nil || !s.rounds.isFull() {
		return err
	}
	return s.startRound(ctx)
}

func (s *session) finishRepair(t *table) {
	if t.Repair.Kind == verifying {
		t.Verification.Rows = t.Repair.Rows
		t.Verification.Done = true
	}
	if t.Repair.isRefillOnly() {
		s.log.Info("a captured table was refilled with its former rows", "table", t.Name, "rows", t.Repair.Rows)
	} else {
		s.log.Info("a captured table was compared with its source", "table", t.Name, "work", t.Repair.Kind, "reason", t.Repair.Reason, "rows", t.Repair.Rows)
	}
	t.setRepair(nil)
	if !s.isBusy() { // otherwise the tables that finish share the next checkpoint
		s.checkSoon()
	}
}

// stopTable stops writing a table until the definition or its columns change.
func (s *session) stopTable(t *table, reason string) {
	s.stopUntilNextCheck(t, reason)
	t.StoppedIn = s.def.Generation
	s.checkSoon()
}

func (s *session) stopUntilNextCheck(t *table, reason string) {
	if t.Stopped != reason {
		s.log.Warn("a captured table is stopped", "table", t.Name)
	}
	t.repairAll("it was stopped")
	t.Stopped = reason
	t.StoppedIn = 0
	t.target = nil
}
