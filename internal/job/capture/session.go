package capture

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
)

const (
	checkInterval = 5 * time.Second
	// busyCheckInterval applies while a repair has progress to show.
	busyCheckInterval = time.Second
	// heartbeatInterval is the time between the markers that let the slot advance while only other tables or databases are written.
	heartbeatInterval = 10 * time.Second
)

// session runs a capture for as long as its connections last. It is the loop that drives the parts below, each of which uses only
// those before it. One goroutine runs them all. Rounds, readings and sweeps run in the background, and share only what does not change.
type session struct {
	worker     *worker
	background sync.WaitGroup
	// isSyncing is set while a marker is on its way for which clients wait.
	isSyncing bool

	conns    *connections
	timers   *timers
	position *streamPosition
	markers  *markers
	tables   *tableSet
	offsets  *offsetTracker
	rounds   *rounds
	store    *progressStore
	catalog  *catalogWatcher
	readers  *readerPool
	repairs  *repairer
	follower *follower
}

func newSession(w *worker, chosen selection) *session {
	o, def, log := &w.service.o, w.def, w.log
	s := &session{worker: w, conns: &connections{def: def}, position: &streamPosition{ahead: map[int64]uint32{}}}
	s.timers = &timers{read: time.NewTimer(checkInterval), check: time.NewTimer(checkInterval), checkDue: time.Now().Add(checkInterval)}
	s.markers = &markers{conns: s.conns, id: rand.Int64(), waiting: map[string]func(context.Context) error{}}
	s.tables = &tableSet{def: def, log: log, timers: s.timers, selection: chosen, byName: map[string]*table{}}
	s.offsets = &offsetTracker{def: def, log: log, service: o.Tables, tables: s.tables, latest: &w.service.latest, written: map[meta.TableID]bool{}}
	s.rounds = &rounds{def: def, log: log, background: &s.background, position: s.position, tables: s.tables, offsets: s.offsets, next: map[*table]*tableWrite{}}
	s.store = &progressStore{def: def, log: log, meta: o.Meta, change: w.service.commit, tables: s.tables, rounds: s.rounds, offsets: s.offsets}
	s.catalog = &catalogWatcher{
		o: o, def: def, log: log, conns: s.conns, position: s.position, timers: s.timers, tables: s.tables, rounds: s.rounds, store: s.store,
		aligner: &aligner{o: o, def: def, log: log, progress: &s.store.progress},
	}
	s.readers = &readerPool{log: log, background: &s.background, conns: s.conns, results: make(chan readResult, maxReaders)}
	s.repairs = &repairer{
		def: def, conns: s.conns, markers: s.markers, timers: s.timers, tables: s.tables, rounds: s.rounds, catalog: s.catalog, readers: s.readers,
		planner: &planner{o: o, def: def, log: log, background: &s.background, conns: s.conns, position: s.position, tables: s.tables, rounds: s.rounds, readers: s.readers},
	}
	s.follower = &follower{
		conns: s.conns, position: s.position, markers: s.markers, timers: s.timers, tables: s.tables, rounds: s.rounds, catalog: s.catalog, repairs: s.repairs,
		relations: map[uint32]*relation{},
	}
	return s
}

// runSession returns nil if the history has changed, so that the next session should begin at once.
func (w *worker) runSession(ctx context.Context) error {
	chosen, err := newSelection(w.def)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	s := newSession(w, chosen)
	defer s.close()
	defer cancel()
	if err := s.open(ctx); err != nil {
		return err
	}
	err = s.follow(ctx)
	if changed, isHistory := errors.AsType[historyError](err); isHistory {
		if err := s.rounds.drain(ctx); err != nil {
			return err
		}
		return s.store.forgetHistory(ctx, changed)
	}
	if s.mayRelease(ctx) {
		if err := s.releaseSlot(ctx); err != nil {
			w.log.Warn("the source shuts down before the capture has stored all its WAL", "error", err)
		}
	}
	return err
}

// open connects, fences earlier sessions, and starts the stream at the anchor, or with a new slot if that cannot be.
func (s *session) open(ctx context.Context) error {
	w, c, slot := s.worker, s.conns, s.worker.def.Slot
	address, err := w.service.addressOf(w.def)
	if err != nil {
		return tablejob.Lasting(err)
	}
	if err := c.open(ctx, address); err != nil {
		return err
	}
	w.servers.Store(new(c.servers))
	if err := c.openStream(ctx, w.service.o.Meta); err != nil {
		return err
	}
	publication, err := c.findPublication(ctx)
	if err != nil {
		return err
	}
	if err := s.store.takeLease(ctx); err != nil {
		return err
	}
	// The fenced session may be that of a node that hangs, whose connection PostgreSQL may never give up.
	if err := c.slotConn().FreeSlot(ctx, slot); err != nil {
		return err
	}
	s.store.noteTimeline(c)
	if c.standby != nil { // a slot that was made for the primary would keep its WAL, and its copy would have the name on the standby
		if err := c.control.DropSlot(ctx, slot); err != nil {
			return fmt.Errorf("dropping the slot %s on the primary: %w", slot, err)
		}
	}
	needsSlot, err := s.store.resumeHistory(ctx, c, publication)
	if err != nil {
		return err
	}
	if needsSlot {
		if err := c.slotConn().DropSlot(ctx, slot); err != nil {
			return fmt.Errorf("dropping the slot %s: %w", slot, err)
		}
		if err := c.createSlot(ctx, &s.background); err != nil {
			return fmt.Errorf("creating the slot %s: %w", slot, err)
		}
	}
	s.position.resume(&s.store.progress)
	if c.servers.SyncsSlot && c.version >= pgsource.FailoverVersion {
		if err := c.stream.EnableFailover(ctx, slot); err != nil {
			w.log.Warn("standbys cannot copy the slot, so a failover will cost a repair", "error", err)
		}
	}
	if err := c.stream.Start(ctx, slot, w.def.Publication, s.position.last.Commit.LSN); err != nil {
		return fmt.Errorf("starting to read the slot %s: %w", slot, err)
	}
	w.stream.Store(c.stream)
	if err := s.catalog.start(ctx); err != nil {
		return err
	}
	return s.markers.emit(ctx, s.catchUp)
}

func (s *session) close() {
	s.worker.setStreaming(false)
	s.background.Wait()
	s.conns.close()
	s.readers.close()
}

// follow is the session's loop. It returns only with an error.
func (s *session) follow(ctx context.Context) error {
	heartbeat := time.NewTicker(heartbeatInterval)
	defer heartbeat.Stop()
	metadata := s.worker.service.o.Meta
	changed := metadata.Changes()
	for {
		var err error
		select {
		case batch, isOpen := <-s.conns.stream.Batches():
			err = s.follower.handleBatch(ctx, batch, isOpen)
		case result := <-s.rounds.done:
			err = s.rounds.finish(result)
		case result := <-s.readers.results:
			err = s.repairs.receiveChunk(ctx, result)
		case <-s.timers.read.C:
			if s.markers.isLive { // repairs wait for that
				err = s.repairs.startReading(ctx)
			}
		case <-s.timers.check.C:
			err = s.checkpoint(ctx)
		case <-heartbeat.C:
			err = s.conns.control.Emit(ctx, "heartbeat")
		case <-changed:
			changed = metadata.Changes()
			s.tables.watchRebuilds(metadata.View())
			err = s.askForSync(ctx)
		case <-ctx.Done():
			err = ctx.Err()
		}
		if err == nil {
			err = s.rounds.startIfIdle(ctx)
		}
		if err != nil {
			return err
		}
	}
}

// catchUp is called at the first marker, and at each for which clients wait.
func (s *session) catchUp(ctx context.Context) error {
	if err := s.checkpoint(ctx); err != nil {
		return err
	}
	return s.askForSync(ctx)
}

// checkpoint checks the catalog, saves the progress, and lets the source forget what is stored.
func (s *session) checkpoint(ctx context.Context) error {
	if err := s.catalog.check(ctx); err != nil {
		return err
	}
	snapshot, err := s.conns.control.Snapshot(ctx)
	if err != nil {
		return err
	}
	s.position.forgetSeen(snapshot)
	if s.position.isVerified() {
		s.store.advance(s.position, s.catalog.horizon)
	}
	if err := s.saveAndConfirm(ctx); err != nil {
		return err
	}
	isBusy := s.tables.isBusy()
	if s.position.hasAnchor && (!isBusy || s.rounds.hasCompared || time.Since(s.worker.sessionStart) > checkInterval) {
		s.worker.setStreaming(true)
	}
	s.timers.readAfter(0)
	if isBusy {
		s.timers.checkAfter(busyCheckInterval)
		return nil
	}
	s.readers.reset()
	s.timers.checkAfter(checkInterval)
	return nil
}

func (s *session) saveAndConfirm(ctx context.Context) error {
	if err := s.store.save(ctx); err != nil {
		return err
	}
	s.conns.stream.Confirm(s.store.progress.confirmed())
	return nil
}

// askForSync emits a marker if a client waits for the present.
func (s *session) askForSync(ctx context.Context) error {
	if !s.markers.isLive || s.isSyncing {
		return nil
	}
	def, view := s.worker.def, s.worker.service.o.Meta.View()
	if stored, _ := view.Get(def.key()); stored.Version != def.Version {
		return nil // the request is for the worker with the newer settings
	}
	var asked requests
	if _, err := jobrecord.Read(view, requestsKey(def.Name), &asked); err != nil || asked.Count <= s.store.progress.Synced {
		return err
	}
	s.isSyncing = true
	return s.markers.emit(ctx, func(ctx context.Context) error { return s.reachSync(ctx, asked) })
}

// reachSync meets the requests that were made before their marker.
func (s *session) reachSync(ctx context.Context, asked requests) error {
	s.isSyncing = false
	s.offsets.invalidate() // someone else may have written to a table
	if err := s.catalog.reread(ctx); err != nil {
		return err
	}
	if err := s.tables.requestVerifications(asked.Verifications, s.store.progress.Synced); err != nil {
		return err
	}
	s.store.noteSynced(asked.Count)
	return s.catchUp(ctx)
}

// At a clean shutdown, PostgreSQL ends the other connections, and then waits until the stream has confirmed all its WAL. pg_upgrade
// refuses a slot that has not. So the session stores the rest and confirms it, although that passes the anchor. The next session then
// knows the history by the slot's position, which the progress has as Released.

// shutdownGrace is the longest that a shutdown waits for that. A session that is further behind just leaves.
const shutdownGrace = 5 * time.Second

// mayRelease reports whether a session has failed because its source shuts down, and can still take the rest of the stream.
func (s *session) mayRelease(ctx context.Context) bool {
	canFollow := ctx.Err() == nil && s.markers.isLive && !s.follower.isMidBatch && !s.catalog.isMidChange && len(s.position.ahead) == 0
	return canFollow && !s.conns.servers.UsesStandby() && s.conns.control.IsClosed() && pgsource.IsShuttingDown(ctx, s.conns.servers.Stream)
}

// releaseSlot returns once PostgreSQL has ended the stream. It fails at a change that needs the catalog.
func (s *session) releaseSlot(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, shutdownGrace)
	defer cancel()
	s.markers.abandon()
	for {
		at, awaited := s.position, s.follower.awaited
		if awaited > max(at.last.Commit.LSN, s.store.progress.Released) && at.sequence == at.last.Sequence {
			// This is a checkpoint without the catalog, which the next session checks.
			s.tables.repairRenamedLabels(func(uint32) bool { return true })
			s.store.release(at, awaited)
			if err := s.saveAndConfirm(ctx); err != nil {
				return err
			}
		}
		select {
		case batch, isOpen := <-s.conns.stream.Batches():
			if !isOpen {
				return nil
			}
			if err := s.follower.handleBatch(ctx, batch, true); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// timers let the parts of a session wake its loop for the next reading and the next checkpoint. Only its goroutine uses them.
type timers struct {
	read, check *time.Timer
	checkDue    time.Time
}

func (t *timers) readAfter(delay time.Duration) { t.read.Reset(delay) }

func (t *timers) checkAfter(delay time.Duration) {
	t.checkDue = time.Now().Add(delay)
	t.check.Reset(delay)
}

// checkSoon brings the next checkpoint forward, but leaves time for other tables to share it.
func (t *timers) checkSoon() {
	const delay = 50 * time.Millisecond
	if time.Until(t.checkDue) > delay {
		t.checkAfter(delay)
	}
}
