package capture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/placement/supervisor"
)

const (
	// maxLoggedBytes bounds the changes that wait for a chunk to be read. Beyond it, the stream waits.
	maxLoggedBytes = 8 << 20
	recheckKeys    = 64
	sweepKeys      = 8192
	retryInterval  = 200 * time.Millisecond
	maxFailures    = 5
)

// reading is the one chunk that a session has between its query and its marker.
type reading struct {
	table *table
	// The chunk is dropped if the table no longer has these, or if isVoid is set.
	repair *repair
	layout *layout
	isVoid bool

	request   chunkRequest
	isRecheck bool
	// formerRows are rows of the table that a rebuild replaces. They wait only for a marker.
	formerRows []string
	marker     string
	// result is nil once it was received. Until then, log has the changes of the table.
	result      chan readResult
	log         []loggedChange
	loggedBytes int
	chunk       *chunk
}

type readResult struct {
	chunk *chunk
	err   error
}

type loggedChange struct {
	xid    uint32
	change change
}

func (r *reading) isCurrent() bool {
	return !r.isVoid && r.table.Repair == r.repair && r.table.target != nil && r.table.target.layout == r.layout
}

// nextRepair returns the smallest table that can go on, so that a large one does not hold up many small ones. If there is none,
// it returns when to ask again, or the zero time.
func (s *session) nextRepair(now time.Time) (next *table, later time.Time) {
	for _, t := range s.tables {
		if t.target == nil {
			continue
		}
		t.startVerification()
		if t.Repair == nil {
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

// startReading begins the next chunk, if a table needs one. Otherwise it sets the timer for the next try.
func (s *session) startReading(ctx context.Context) error {
	for s.reading == nil {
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
	return nil
}

// startChunk starts a reading, or else changes the repair so that it is not chosen again in vain.
func (s *session) startChunk(ctx context.Context, t *table) error {
	work := t.Repair
	r := &reading{table: t, repair: work, layout: t.target.layout}
	r.request = chunkRequest{layout: r.layout, query: pgsource.Query{
		Table: t.Shape.Source, Key: t.Shape.key(), Publication: s.def.Publication, MustSee: slices.Clone(s.unseen),
	}}
	switch {
	case len(work.Passes) == 0 && len(work.Recheck) == 0:
		rows, err := s.nextFormerRows(ctx, t)
		if err != nil {
			return fmt.Errorf("reading the rows of table %q: %w", t.Name, err)
		}
		if len(rows) == 0 {
			s.finishRepair(t)
			return nil
		}
		r.formerRows = rows
		r.request.keys = []string{}
	case work.isRecheckNext():
		r.isRecheck = true
		for _, key := range work.Recheck[:min(len(work.Recheck), recheckKeys)] {
			r.request.keys = append(r.request.keys, string(key))
		}
	case !work.hasWaited:
		return s.awaitWriters(ctx, t)
	case work.Passes[0].IsSweep && work.sweep == nil:
		r.request.keys = []string{} // only the marker
	case work.Passes[0].IsSweep:
		keys, err := work.sweep.peek(s.throttled(sweepKeys))
		if err != nil {
			return fmt.Errorf("reading the keys of table %q: %w", t.Name, err)
		}
		if len(keys) == 0 {
			work.finishPass()
			return nil
		}
		r.request.keys = keys
		r.request.onlyAbsent = true
	default:
		r.request.query.Partition = work.Passes[0].Partition
		r.request.query.After = work.Passes[0].After
		r.request.query.Limit = s.throttled(cmp.Or(work.chunkRows, firstChunkRows))
	}
	return s.read(ctx, r)
}

func (s *session) throttled(rows int) int {
	if s.def.CopyRate > 0 {
		return int(min(int64(rows), s.def.CopyRate/4+1))
	}
	return rows
}

// awaitWriters holds a pass back until the transactions have ended that were writing to the table before it. The stream may lack
// their changes, as when the table was not published yet, and a snapshot would too.
func (s *session) awaitWriters(ctx context.Context, t *table) error {
	work := t.Repair
	if work.Kind == verifying || work.Passes[0].After != nil {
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

func (s *session) read(ctx context.Context, r *reading) (err error) {
	if s.reader == nil {
		s.reader, err = pgsource.Connect(ctx, s.address)
		if err != nil {
			return err
		}
	}
	r.marker = s.newMarker()
	r.result = make(chan readResult, 1)
	s.reading = r
	conn, result := s.reader, r.result
	s.background.Go(func() {
		var c *chunk
		err := supervisor.Guard(s.log, func() (err error) {
			c, err = r.request.read(ctx, conn)
			if err != nil {
				return err
			}
			return conn.Emit(ctx, r.marker)
		})
		result <- readResult{c, err}
	})
	return nil
}

// receiveChunk takes the result of the reading.
func (s *session) receiveChunk(ctx context.Context, result readResult) error {
	r := s.reading
	r.result = nil
	if result.err != nil {
		s.reading = nil
		s.readTimer.Reset(0)
		return s.readingFailed(ctx, r, result.err)
	}
	r.chunk = result.chunk
	for i := range r.log {
		r.chunk.apply(r.log[i].xid, &r.log[i].change)
	}
	r.log = nil
	if s.def.CopyRate > 0 && !r.isRecheck { // rechecks must keep up with the writes that cause them
		rows := max(r.chunk.rows, len(r.request.keys))
		s.throttledUntil = time.Now().Add(time.Duration(rows) * time.Second / time.Duration(s.def.CopyRate))
	}
	return nil
}

func (s *session) readingFailed(ctx context.Context, r *reading, err error) error {
	if s.reader.IsClosed() {
		return err
	}
	if !r.isCurrent() {
		return nil
	}
	t, work := r.table, r.repair
	if value, isMisfit := errors.AsType[*misfit](err); isMisfit {
		s.takeMisfit(t, value)
		return nil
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
	if !sameDefinition(r.request.query.Table, t.Shape.Source) {
		work.retryAfter = time.Time{}
	}
	return nil
}

// noteChange passes a change of the stream to the reading.
func (s *session) noteChange(ctx context.Context, t *table, c *change) error {
	r := s.reading
	switch {
	case r == nil || r.table != t || !r.isCurrent():
	case r.chunk != nil:
		r.chunk.apply(s.current.Xid, c)
	default:
		r.log = append(r.log, loggedChange{s.current.Xid, *c})
		r.loggedBytes += len(c.row) + 100 // about the size of the struct
		if r.loggedBytes > maxLoggedBytes {
			return s.receiveChunk(ctx, <-r.result)
		}
	}
	return nil
}

// reachChunk is called at the marker of the reading. The repair moves on at once, but is saved only after the round.
func (s *session) reachChunk(ctx context.Context) error {
	r := s.reading
	if r.result != nil {
		if err := s.receiveChunk(ctx, <-r.result); err != nil || s.reading == nil {
			return err
		}
	}
	s.reading = nil
	s.readTimer.Reset(0)
	if !r.isCurrent() {
		return nil
	}
	t, work, c := r.table, r.repair, r.chunk
	if work.Kind == verifying {
		c.verification = t.Verification
	}
	w := s.rounds.writeOf(t)
	w.chunk = c
	w.at = s.point()
	work.Waiting = ""
	work.failures = 0
	work.hasRechecked = r.isRecheck
	t.isDirty = true
	switch {
	case r.formerRows != nil:
		w.formerRows = r.formerRows
		w.conversion = work.conversion
		work.formerRows.skip(len(r.formerRows))
	case r.isRecheck:
		work.Recheck = work.Recheck[len(r.request.keys):]
	case r.request.onlyAbsent:
		work.sweep.skip(len(r.request.keys))
	case work.Passes[0].IsSweep:
		if err := s.drain(ctx); err != nil || t.Repair != work {
			return err
		}
		work.sweep = s.startSweep(ctx, t.target.table.Buckets, t.target.scanKeys)
	default:
		work.Rows += int64(c.rows)
		work.Passes[0].After = c.last
		work.chunkRows = max(min(4*c.rows, maxChunkRows, c.rows*(maxChunkBytes/2)/(c.bytes+1)), 1)
		if c.isLast {
			work.chunkRows = 0
			work.finishPass()
		}
	}
	// The next chunk is read while this one waits for the running round.
	if err := s.startReading(ctx); err != nil {
		return err
	}
	return s.startRound(ctx)
}

func (s *session) finishRepair(t *table) {
	if t.Repair.Kind == verifying {
		t.Verification.Rows = t.Repair.Rows
		t.Verification.Done = true
	}
	s.log.Info("a captured table was compared with its source", "table", t.Name, "work", t.Repair.Kind, "reason", t.Repair.Reason, "rows", t.Repair.Rows)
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
