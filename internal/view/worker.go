package view

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/placement/jobrecord"
	"github.com/tidemark-io/tidemark/internal/placement/supervisor"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablejob"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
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
	service *Service
	o       *Options // the service's
	def     *definition
	job     *supervisor.Job
	// wake makes the worker look for changes before its interval or backoff has passed.
	wake chan struct{}
	// lastAttempt is the number, among Service.attempts, of the last one that has ended.
	lastAttempt atomic.Int64

	// Used only by Run.
	sliceRows int64
	// claimed is the source under which this worker may write, or 0 if it must fence earlier writes first.
	claimed uint64
	// completeAt is when the view was last seen to have all rows.
	completeAt time.Time
	// isReplaced is set once the view cannot go on, and another is being built beside it.
	isReplaced bool
}

// pace says when the next attempt may begin.
type pace struct {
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
	for workedAt := time.Now(); ctx.Err() == nil; {
		changed := w.o.Meta.Changes()
		if hasEnded(w.o.Meta.View(), w.def.table) {
			return w.removeKeys(ctx)
		}
		began := time.Now()
		number := w.service.attempts.Add(1)
		var p pace
		err := w.job.Try(ctx, supervisor.Whole, func(ctx context.Context) error { return w.attempt(ctx, &p, true) })
		w.lastAttempt.Store(number)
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
	change.Command.Delete = jobrecord.Deletes(tablecatalog.ViewKey(w.def.table), checkpointKey(w.def.table), tablecatalog.SourceKey(c.Source))
	return w.o.Commit(ctx, change)
}

// attempt runs a round if one is due.
func (w *worker) attempt(ctx context.Context, p *pace, mayClaim bool) error {
	s, isReady, err := w.look(ctx)
	if err != nil {
		return err
	}
	p.sleeps = true
	for _, source := range s.sources {
		p.sleeps = p.sleeps && !source.isOpen
	}
	w.isReplaced = w.isReplaced && s.view.table.Lifecycle.Phase.IsRebuilding()
	if !isReady || w.isReplaced {
		return nil
	}
	if !s.step().isDue {
		w.completeAt = w.o.Now()
		p.open = openPositions(s.sources)
		return nil
	}
	p.sleeps = false
	if err := w.service.endAtCommits(ctx, s.sources, s.last); err != nil {
		return err
	}
	next := s.step()
	if !next.isDue {
		return nil
	}
	switch {
	case !next.hasChanges, w.claimed != 0 && w.claimed == s.last.Source:
		return w.round(ctx, s, next, p)
	case !mayClaim:
		return errOtherOwner
	}
	if err := w.claim(ctx, s.view.table, s.last); err != nil {
		return err
	}
	return w.attempt(ctx, p, false) // the view may have got an earlier owner's rows meanwhile
}

func (w *worker) look(ctx context.Context) (s situation, isReady bool, err error) {
	s = situation{def: w.def, sliceRows: w.sliceRows}
	t, err := w.o.Catalog.ByID(w.def.table)
	if err != nil {
		return s, false, err
	}
	if s.last, err = loadCheckpoint(w.o.Meta.View(), t.ID); err != nil {
		return s, false, err
	}
	s.unseen = w.o.Now().Sub(time.UnixMilli(max(s.last.RoundMs, w.completeAt.UnixMilli())))
	if s.view, err = w.service.observe(ctx, t); err != nil {
		return s, false, err
	}
	s.sources, isReady, err = w.service.observeSources(ctx, w.def)
	s.last.Outlives = w.service.outlives(w.def, s.last)
	return s, isReady, err
}

func (w *worker) round(ctx context.Context, s situation, next step, p *pace) error {
	t := s.view.table
	name := w.o.Catalog.RightsNames(t.Name)[0]
	if err := s.checkColumns(name); err != nil {
		return err
	}
	switch {
	case next.lost != "":
		return invalid("its source %q has lost rows that the view had not read; to go on without them, run: tidemark view resume %s --skip-lost", next.lost, name)
	case next.restart != "" && (s.last.Outlives || !t.Keyed()):
		return w.rebuild(ctx, s, next.restart, w.def.NullKeys)
	}
	out := newWriter(w, s.view)
	if next.hasChanges {
		began := time.Now()
		result, err := w.compute(ctx, s, next, out)
		if !next.isPartial || err != nil {
			p.rest = time.Since(began)
		}
		if w.def.Planned.Kind == protocol.PlanFull || err != nil {
			p.rest *= fullRest
		}
		switch {
		case tableservice.KindOf(err) == tableservice.Exhausted && !next.isFull(w.def) && w.sliceRows > minSliceRows:
			w.sliceRows /= 4
			return err
		case err != nil:
			return err
		case result.Outdated != "":
			return w.rebuild(ctx, s, fmt.Sprintf("its source %q has got another key, other types or new fields", result.Outdated), w.def.NullKeys)
		case result.NullKey != "":
			return w.rebuild(ctx, s, fmt.Sprintf("a row has null in the column %q of its key", result.NullKey), true)
		case result.IsAhead && next.isPartial: // the metadata is older than several rounds
			w.sliceRows *= 2
			p.hasMore = true
			return nil
		case result.IsAhead:
			return w.rebuild(ctx, s, "it has rows that its source no longer gives", false)
		}
	}
	p.hasWorked = true
	p.hasMore = next.isPartial
	if !next.isPartial {
		w.sliceRows = sliceRows
	}
	finishing, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(commitGrace, cancel) })()
	return w.finish(finishing, next, out)
}

// checkColumns fails if a source lacks a column that the plan of the view with a name reads.
func (s situation) checkColumns(view string) error {
	for name, source := range s.sources {
		for _, column := range s.def.Planned.Columns[name] {
			if !source.table.Newest().Schema.HasField(column) {
				return invalid("its source %q no longer has the column %q; give the view another query with 'tidemark view alter %s', "+
					"or plan it again with 'tidemark view rebuild %[3]s'", name, column, view)
			}
		}
	}
	return nil
}

func (w *worker) compute(ctx context.Context, s situation, next step, out *writer) (result outcome, err error) {
	request := task{Op: opRound, Program: w.def.Planned.Program, IsFull: next.isFull(w.def), Sources: map[string]input{}}
	for name, source := range s.sources {
		from := new(next.from[name])
		if request.IsFull {
			from = nil
		}
		request.Sources[name] = inputOf(source.table, from, next.next.Sources[name], w.def.Planned.Columns[name])
	}
	from := &s.last.View
	if request.IsFull {
		from = nil
	}
	request.View = new(inputOf(s.view.table, from, s.view.position, nil))
	select {
	case w.service.computing <- struct{}{}:
		defer func() { <-w.service.computing }()
	case <-ctx.Done():
		return result, ctx.Err()
	}
	err = w.service.run(w.o.AsCreator(ctx, w.def.Creator), request, &result, out.output(ctx))
	return result, err
}

var errOtherOwner = tableservice.Errorf(tableservice.Aborted, "another node has worked on the view")

// finish writes the last rows of a round, and then its checkpoint.
func (w *worker) finish(ctx context.Context, next step, out *writer) (err error) {
	c := next.next
	if c.View, err = out.close(ctx); err != nil {
		return err
	}
	c.Rounds++
	c.RoundMs = w.o.Now().UnixMilli()
	value := json.RawMessage(jobrecord.Encode(c))
	if len(value) > meta.MaxValueBytes {
		return invalid("its sources have too many buckets for their offsets to be recorded")
	}
	_, err = jobrecord.Swap(ctx, w.o.Meta, checkpointKey(w.def.table), c.stored, value, errOtherOwner)
	if err != nil {
		w.claimed = 0 // which also settles whether this checkpoint counts
	}
	w.job.Progress(c.Rounds, !next.isPartial)
	return err
}

// rebuild starts to build the view anew beside itself, unless that would lose what only the view has.
func (w *worker) rebuild(ctx context.Context, s situation, reason string, nullKeys bool) error {
	t := s.view.table
	w.isReplaced = true
	if t.Lifecycle.Phase.IsRebuilding() {
		return nil
	}
	isStaged := t.Lifecycle.Phase == tablecatalog.Staged
	name := w.o.Catalog.RightsNames(t.Name)[0]
	if s.last.Outlives && !isStaged {
		return invalid("it must be built anew, because %s. It would then lack the rows that its source no longer has. "+
			"To accept that, copy the view if you need it, and run: tidemark view rebuild %s --allow-loss", reason, name)
	}
	buckets := t.Buckets
	if isStaged {
		var err error
		if t, err = w.o.Catalog.Table(name); err != nil {
			return err
		}
	}
	d := &definition{
		Query: w.def.Query, PrimaryKey: w.def.PrimaryKey, IntervalMs: w.def.IntervalMs, Creator: w.def.Creator, NullKeys: nullKeys,
		FormerSources: w.def.FormerSources,
	}
	schema, err := w.service.plan(w.o.AsCreator(ctx, w.def.Creator), name, d)
	if tableservice.KindOf(err) == tableservice.Invalid {
		return invalid("it must be planned again, because %s, and needs another query from 'tidemark view alter %s': %s", reason, name, tableservice.Message(err))
	}
	if err != nil {
		return err
	}
	if len(d.Planned.Key) == 0 {
		buckets = 1
	}
	w.o.Log.Info("a view is built anew", "view", name, "because", reason)
	// Ending the rebuild of a staged view stops this worker.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), tableservice.CallTimeout)
	defer cancel()
	err = w.service.replace(auth.WithoutSession(w.o.AsCreator(ctx, w.def.Creator)), t, d, schema, buckets)
	if errors.Is(err, meta.ConfigConflict) {
		return errOtherOwner
	}
	return err
}
