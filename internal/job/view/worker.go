package view

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

const (
	// sliceRows is how many rows of a log a round takes, unless that proves too many or too few.
	sliceRows    = 1 << 18
	minSliceRows = 1 << 8
	// A view looks for changes after a tenth of the time for which there were none, within these bounds.
	minPoll = 20 * time.Millisecond
	maxPoll = 500 * time.Millisecond
	// fullRest is how many times as long as it has computed a view waits after a full round. After any other, it waits as long.
	fullRest = 3
	// commitGrace lets a round that has begun to write finish when its worker is stopped, so that a paused view is at a checkpoint.
	commitGrace = 3 * time.Second
)

// worker runs the rounds of one version of a definition.
type worker struct {
	o           *Options
	definitions *definitions
	observer    *observer
	sql         *sqlWorkers
	refills     *Refills
	attempts    *atomic.Int64 // the host's

	def     *definition
	program program
	job     *supervisor.Job
	// wake makes the worker look for changes before its interval or backoff has passed.
	wake chan struct{}
	// lastAttempt is the number, among attempts, of the last one that has ended.
	lastAttempt atomic.Int64

	// Used only by Run.
	sliceRows int64
	// claimed is the source under which this worker may write, or 0 if it must fence earlier writes first.
	claimed uint64
	// completeAt is when the view was last seen to have all rows.
	completeAt time.Time
	// lacksRemoved is [situation.lacksRemoved].
	lacksRemoved bool
	// isReplaced is set once the view cannot go on, and another is being built beside it.
	isReplaced bool
	// attemptNumber numbers the present attempt, and requestedIn is the number of the attempt which stored the view's request.
	attemptNumber, requestedIn int64
	// failedRequests has the version of each requester's last request at which a round failed. Later offsets may have mended the cause.
	failedRequests map[meta.TableID]uint64
	// failure is the error of the last attempt, if only a user can end it. It stands while the view waits for its sources.
	failure error
	// pacedMs is when the view last began a round after its interval.
	pacedMs int64
	// expected is how long the next round will probably compute, or 0 if that is unknown.
	expected time.Duration
	// nextReview is the earliest time for [worker.review].
	nextReview time.Time
}

// pace says when the next attempt may begin.
type pace struct {
	// observedIn is the number of the attempt whose offsets this one has tried, or 0 if it has only waited.
	observedIn int64
	// rest limits the view's share of a core, so no request shortens it.
	rest time.Duration
	// hasWorked is false if there was nothing to do, and hasMore true if the next round should follow at once.
	hasWorked, hasMore bool
	// sleeps says that only a change of the metadata can bring work.
	sleeps bool
	// open is set if the view is complete, but these sources can get rows without such a change.
	open []position
}

// Run returns once ctx has ended, or the view has and its keys are removed.
func (w *worker) Run(ctx context.Context) error {
	ctx = auth.WithoutSession(ctx)
	if t, exists := w.o.Meta.View().TableByID(w.def.table); exists {
		w.job.Label("view", t.Name)
	}
	var p pace
	for workedAt := time.Now(); ctx.Err() == nil; {
		changed := w.o.Meta.Changes()
		if hasEnded(w.o.Meta.View(), w.def.table) {
			return w.removeKeys(ctx)
		}
		w.review(ctx)
		began := time.Now()
		if !p.hasMore {
			w.pacedMs = w.o.Now().UnixMilli()
		}
		w.attemptNumber = w.attempts.Add(1)
		p = pace{observedIn: w.attemptNumber}
		err := w.job.Try(ctx, supervisor.Whole, func(ctx context.Context) error { return w.explainCreator(w.attempt(ctx, &p, true)) })
		if failure, _ := w.reportedFailure(); failure.NeedsPerson {
			_ = w.saveStopped(ctx, true) // the next attempt tries again
		}
		w.lastAttempt.Store(max(w.lastAttempt.Load(), p.observedIn))
		w.failure = nil
		if tableservice.KindOf(err) == tableservice.Invalid {
			w.failure = err
		}
		if p.hasWorked {
			workedAt = time.Now()
		}
		if p.rest > 0 {
			w.job.Wait(ctx, p.rest, nil)
		}
		switch {
		case err != nil:
			w.job.Wait(ctx, max(w.job.Backoff(supervisor.Whole), minPoll), w.wake)
		case p.hasMore:
		case p.hasWorked:
			w.job.Wait(ctx, w.def.interval()-time.Since(began), w.wake)
		case len(p.open) > 0:
			w.awaitRows(ctx, workedAt, p.open, changed)
		default:
			w.idle(ctx, pollInterval(workedAt), p.sleeps, changed)
		}
	}
	return nil
}

func (w *worker) idle(ctx context.Context, poll time.Duration, sleeps bool, changed <-chan struct{}) {
	earliest := time.Now().Add(poll)
	if sleeps {
		select {
		case <-changed:
			w.completeAt = w.o.Now() // until this change
		case <-w.wake:
			return
		case <-ctx.Done():
		}
	}
	w.job.Wait(ctx, time.Until(earliest), w.wake)
}

func (w *worker) removeKeys(ctx context.Context) error {
	c, err := loadCheckpoint(w.o.Meta.View(), w.def.table)
	if err != nil {
		return err
	}
	change := tablejob.Expect(checkpointKey(w.def.table), c.stored)
	change.Command.Delete = jobrecord.Deletes(tablecatalog.ViewKey(w.def.table), checkpointKey(w.def.table), requestKey(w.def.table),
		verifyHoldKey(w.def.table), tablecatalog.SourceKey(c.Source))
	change.Command.Delete = append(change.Command.Delete, deletePages(w.o.Meta.View(), checkpointKey(w.def.table), requestKey(w.def.table))...)
	return w.o.Commit(ctx, change)
}

// attempt runs a round if one is due.
func (w *worker) attempt(ctx context.Context, p *pace, mayClaim bool) error {
	if source := w.definitions.replacedSource(w.def); source != "" {
		return w.followReplacement(ctx, source)
	}
	s, isReady, err := w.look(ctx)
	if err != nil {
		return err
	}
	p.sleeps = true
	for _, source := range s.sources {
		p.sleeps = p.sleeps && !source.isOpen
	}
	t := s.view.table
	inherits := isHeir(t, w.def)
	w.isReplaced = w.isReplaced && t.Lifecycle.Phase.IsRebuilding()
	if !isReady || w.isReplaced || w.isHandingOver(s) {
		return nil
	}
	if w.def.isStale() && !s.last.Outlives && t.Lifecycle.Phase == tablecatalog.Ordinary { // otherwise its readers get a warning
		return w.rebuild(ctx, s, "an earlier release gave some of its values another meaning than PostgreSQL", w.def.NullKeys)
	}
	if !inherits && !s.step().isDue {
		w.completeAt = w.o.Now()
		p.open = openPositions(s.sources)
		if s.last.IsStopped {
			return w.saveStopped(ctx, false)
		}
		return nil
	}
	p.sleeps = false
	var served *request
	var next step
	if !inherits {
		if err := w.observer.endAtCommits(ctx, s.sources, s.last.Sources); err != nil {
			return err
		}
		if s.sources, served, err = w.align(ctx, s); err != nil {
			return err
		}
		if s.sources == nil {
			p.observedIn = 0
			return w.failure
		}
		next = s.step()
		if !next.isDue && served == nil {
			return nil
		}
	}
	if (inherits || next.hasChanges) && (w.claimed == 0 || w.claimed != s.last.Source) {
		if !mayClaim {
			return errOtherOwner
		}
		if err := w.claim(ctx, t, s.last); err != nil {
			return withRemedy(err, w.name(s), s)
		}
		return w.attempt(ctx, p, false) // the view may have got an earlier owner's rows meanwhile
	}
	switch {
	case inherits:
		return w.inherit(ctx, s, p)
	case served == nil:
		return w.round(ctx, s, next, p)
	}
	return w.serve(ctx, s, next, served, p)
}

// isHandingOver reports whether the view waits for the swap with its heir, or is an heir that does.
func (w *worker) isHandingOver(s situation) bool {
	t := s.view.table
	if t.Lifecycle.Phase.IsRebuilding() {
		_, successor := w.definitions.successor(t)
		return successor != nil && successor.inherits()
	}
	return s.last.IsFilled && isHeir(t, w.def)
}

// serve runs the round for a request.
func (w *worker) serve(ctx context.Context, s situation, next step, r *request, p *pace) error {
	err := w.round(ctx, s, next, p)
	if err != nil || !next.isDue {
		w.failedRequests[r.requester] = r.stored
	}
	switch {
	case r.requester == w.def.table:
		p.observedIn = w.requestedIn
	case err != nil && ctx.Err() == nil:
		return w.attempt(ctx, p, true)
	case r.Ms <= w.pacedMs: // the view's own readers must not wait for another interval
		p.hasMore = true
	}
	return err
}

// name returns the one that users know, also of a view that is being built beside another.
func (w *worker) name(s situation) string { return s.view.table.RightsNames()[0] }

func (w *worker) look(ctx context.Context) (s situation, isReady bool, err error) {
	s = situation{def: w.def, program: w.program, sliceRows: w.sliceRows, lacksRemoved: w.lacksRemoved}
	t, err := w.o.Catalog.ByID(w.def.table)
	if err != nil {
		return s, false, err
	}
	if s.last, err = loadCheckpoint(w.o.Meta.View(), t.ID); err != nil {
		return s, false, err
	}
	s.unseen = w.o.Now().Sub(time.UnixMilli(max(s.last.RoundMs, w.completeAt.UnixMilli())))
	if s.view, err = w.observer.observe(ctx, t); err != nil {
		return s, false, err
	}
	if s.sources, isReady, err = w.observer.observeWholeSources(ctx, w.def, s.last.Sources); err != nil {
		return s, false, err
	}
	s.hasExpired = s.last.Outlives && w.def.DropsExpired
	s.last.Outlives = w.observer.outlives(w.def, s.last)
	if err := w.followRebuilds(ctx, &s); err != nil {
		return s, false, err
	}
	// A newer definition may say that a partition which is gone has not expired. Its worker is about to replace this one.
	stored, _ := w.o.Meta.View().Get(tablecatalog.ViewKey(t.ID))
	return s, isReady && stored.Version == w.def.Version, nil
}
