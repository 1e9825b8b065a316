package capture

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/capture/pgsource"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	checkInterval = 5 * time.Second
	// busyCheckInterval applies while a repair has progress to show.
	busyCheckInterval = time.Second
	// heartbeatInterval is that of the markers that let the slot advance while only other tables or databases are written.
	heartbeatInterval = 10 * time.Second
)

// session runs a capture for as long as its connections last. One goroutine owns it. Rounds, readings and sweeps run in the
// background, and share only what does not change.
type session struct {
	o         *Options
	worker    *worker
	def       *definition
	selection selection
	address   pgsource.Address
	servers   pgsource.Servers
	system    pgsource.System
	version   int
	log       *slog.Logger

	stream      *pgsource.Replication
	control     *pgsource.Conn // to the primary
	standby     *pgsource.Conn // nil unless one has the slot
	idleReaders []*pgsource.Conn
	background  sync.WaitGroup

	progress      progress
	savedProgress []byte
	leaseVersion  uint64
	tables        map[string]*table
	excluded      excludedTables
	savedExcluded []byte
	// forgotten has the tables whose state is to be removed.
	forgotten []string

	// byRelation has the tables that show the rows of each relation. digest is that of the catalog when it was last read, or "".
	byRelation map[uint32][]*table
	digest     string
	readAt     time.Time
	// horizon is from before the last check of the catalog.
	horizon pgsource.Horizon
	// isMidStep stays set if a failure has interrupted a batch of the stream, or the following of a changed catalog.
	isMidStep bool
	// awaited is the last position for which the source has asked for a reply.
	awaited pgsource.LSN

	follower
	boundary boundary
	rounds   rounds
	// readings counts those that have begun. Each sends one result, and is in marked from then until its marker.
	readings int
	results  chan readResult
	marked   map[string]*reading
	// refusedReaders counts the connections for reading that the source has refused.
	refusedReaders int
	readTimer      *time.Timer
	throttledUntil time.Time
	hasCompared    bool

	// isLive is set once the stream has reached firstMarker. syncMarker is the marker for the requests in asked, or "".
	markers                 int
	firstMarker, syncMarker string
	isLive                  bool
	asked                   requests
	checkTimer              *time.Timer
	checkDue                time.Time
}

// runSession returns nil if the history has changed, so that the next session should begin at once.
func (w *worker) runSession(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	s := &session{
		o: &w.service.o, worker: w, def: w.def, log: w.log, tables: map[string]*table{},
		readTimer: time.NewTimer(checkInterval), checkTimer: time.NewTimer(checkInterval), checkDue: time.Now().Add(checkInterval),
	}
	s.rounds.next = map[*table]*tableWrite{}
	s.relations = map[uint32]*relation{}
	s.results = make(chan readResult, maxReaders)
	s.marked = map[string]*reading{}
	s.ahead = map[int64]uint32{}
	defer s.close()
	defer cancel()
	if err := s.open(ctx); err != nil {
		return err
	}
	err := s.follow(ctx)
	if changed, isHistory := errors.AsType[historyError](err); isHistory {
		if err := s.drain(ctx); err != nil {
			return err
		}
		return s.forgetHistory(ctx, changed)
	}
	if s.mayRelease(ctx) {
		if err := s.releaseSlot(ctx); err != nil {
			s.log.Warn("the source shuts down before the capture has stored all its WAL", "error", err)
		}
	}
	return err
}

func (s *session) close() {
	s.worker.setStreaming(false)
	s.background.Wait()
	if s.stream != nil {
		s.stream.Close()
	}
	for len(s.results) > 0 {
		s.idleReaders = append(s.idleReaders, (<-s.results).conn)
	}
	for _, conn := range append(s.idleReaders, s.control, s.standby) {
		if conn != nil {
			conn.Close()
		}
	}
}

// follow is the session's loop. It returns only with an error.
func (s *session) follow(ctx context.Context) error {
	heartbeat := time.NewTicker(heartbeatInterval)
	defer heartbeat.Stop()
	metadata := s.o.Meta.Changes()
	for {
		var err error
		select {
		case batch, isOpen := <-s.stream.Batches():
			err = s.handleBatch(ctx, batch, isOpen)
		case result := <-s.rounds.done:
			err = s.finishRound(result)
		case result := <-s.results:
			err = s.receiveChunk(ctx, result)
		case <-s.readTimer.C:
			if s.isLive {
				err = s.startReading(ctx)
			}
		case <-s.checkTimer.C:
			err = s.checkpoint(ctx)
		case <-heartbeat.C:
			err = s.control.Emit(ctx, "heartbeat")
		case <-metadata:
			metadata = s.o.Meta.Changes()
			s.watchRebuilds()
			err = s.askForSync(ctx)
		case <-ctx.Done():
			err = ctx.Err()
		}
		if err == nil && s.rounds.done == nil {
			err = s.startRoundAtCommit(ctx)
		}
		if err != nil {
			return err
		}
	}
}

func (s *session) handleBatch(ctx context.Context, batch [][]byte, isOpen bool) error {
	if !isOpen && pgsource.LacksPublication(s.stream.Err()) {
		return historyError("the publication was missing for a while")
	}
	if !isOpen {
		return s.stream.Err()
	}
	s.isMidStep = true
	for _, message := range batch {
		if position, isRequest := pgsource.AwaitedPosition(message); isRequest {
			s.awaited = position
			s.checkSoon() // which fails if the source shuts down
			continue
		}
		if err := s.handle(ctx, message); err != nil {
			return err
		}
	}
	s.isMidStep = false
	return nil
}

// newMarker returns a text that no other marker of any capture has.
func (s *session) newMarker() string {
	s.markers++
	return fmt.Sprintf("%x-%d", s.progress.Lease, s.markers)
}

// goLive is called when the stream has reached the time at which the session began. Repairs wait for that.
func (s *session) goLive(ctx context.Context) error {
	s.isLive = true
	if err := s.checkpoint(ctx); err != nil {
		return err
	}
	return s.askForSync(ctx)
}

// checkSoon brings the next checkpoint forward, but leaves time for other tables to share it.
func (s *session) checkSoon() {
	const delay = 50 * time.Millisecond
	if time.Until(s.checkDue) > delay {
		s.scheduleCheck(delay)
	}
}

func (s *session) scheduleCheck(after time.Duration) {
	s.checkDue = time.Now().Add(after)
	s.checkTimer.Reset(after)
}

// checkpoint checks the catalog, saves the progress, and lets the source forget what is stored.
func (s *session) checkpoint(ctx context.Context) error {
	if err := s.checkCatalog(ctx); err != nil {
		return err
	}
	snapshot, err := s.control.Snapshot(ctx)
	if err != nil {
		return err
	}
	s.unseen = snapshot.Unseen(s.unseen)
	// Until the buckets' positions have all recurred, it is not known that what was skipped is what they have.
	if s.hasAnchor && len(s.ahead) == 0 {
		if s.progress.Anchor != s.last { // the horizon alone is not worth a write
			s.progress.Horizon = s.horizon
		}
		s.progress.Anchor = s.last
		s.progress.Checked = s.last.Commit
		s.progress.Unseen = s.unseen
	}
	if err := s.save(ctx); err != nil {
		return err
	}
	s.stream.Confirm(s.progress.confirmed())

	isBusy := s.isBusy()
	if s.hasAnchor && (!isBusy || s.hasCompared || time.Since(s.worker.sessionStart) > checkInterval) {
		s.worker.setStreaming(true)
	}
	s.readTimer.Reset(0)
	if isBusy {
		s.scheduleCheck(busyCheckInterval)
		return nil
	}
	s.closeIdleReaders(maxReaders)
	s.refusedReaders = 0
	s.scheduleCheck(checkInterval)
	return nil
}

// isBusy reports whether a table is being copied, repaired or verified.
func (s *session) isBusy() bool {
	for _, t := range s.tables {
		hasWork := t.Repair != nil || t.Former != nil
		if t.Rewrites.IsLocked || (hasWork && t.Stopped == "" && !t.IsRemoved) {
			return true
		}
	}
	return false
}

// askForSync emits a marker if a client waits for the present.
func (s *session) askForSync(ctx context.Context) error {
	if !s.isLive || s.syncMarker != "" {
		return nil
	}
	view := s.o.Meta.View()
	if stored, _ := view.Get(s.def.key()); stored.Version != s.def.Version {
		return nil // the request is for the worker with the newer settings
	}
	s.asked = requests{}
	if _, err := load(view, requestsKey(s.def.Name), &s.asked); err != nil || s.asked.Count <= s.progress.Synced {
		return err
	}
	s.syncMarker = s.newMarker()
	return s.control.Emit(ctx, s.syncMarker)
}

// reachSync meets the requests that were made before their marker.
func (s *session) reachSync(ctx context.Context) error {
	s.syncMarker = ""
	s.digest = ""
	s.boundary.isCurrent = false // someone else may have written to a table
	if err := s.checkCatalog(ctx); err != nil {
		return err
	}
	for _, request := range s.asked.Verifications {
		if request.Request <= s.progress.Synced {
			continue
		}
		wanted, err := compilePatterns(request.Tables, 2)
		if err != nil {
			return err
		}
		for _, t := range s.tables {
			if !t.IsRemoved && (len(wanted) == 0 || wanted.match(t.Origin)) {
				t.requestVerification(request)
			}
		}
	}
	s.progress.Synced = s.asked.Count
	if err := s.checkpoint(ctx); err != nil {
		return err
	}
	return s.askForSync(ctx)
}

// requestVerification replaces a verification that is running, whose client then gets the result of this one.
func (t *table) requestVerification(request verifyRequest) {
	if t.Verification != nil && !t.Verification.Done {
		request.Repair = request.Repair || t.Verification.Repair
	}
	if t.Repair != nil && t.Repair.Kind == verifying {
		t.setRepair(nil)
	}
	t.dropSuspended()
	t.Verification = &protocol.Verification{Request: request.Request, Repair: request.Repair}
	t.isDirty = true
}
