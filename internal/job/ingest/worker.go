package ingest

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
)

const (
	saveInterval = 2 * time.Second
	saveTimeout  = 5 * time.Second
	// idleInterval bounds the sleep of work that is woken when there is something to do.
	idleInterval = 30 * time.Second
	// endsInterval is how often the lag is measured while no records arrive to tell it.
	endsInterval = 10 * time.Second
)

// worker runs one version of a definition.
type worker struct {
	o            *Options
	definitions  *definitions
	errorsTables *errorsTables
	progresses   *progresses
	starter      *starter            // for the members of a pattern
	memory       *semaphore.Weighted // the host's

	def     *definition // never changed: a new version gets a new worker
	job     *supervisor.Job
	log     *slog.Logger
	tracker *tracker
	awaited chan struct{} // see [pace]

	// lost is definition.Lost, with what this worker has found since.
	lost sync.Map

	names atomic.Pointer[knownNames] // see [worker.formerNames]

	// isSaved means that the object store's catalog has the definition. Only attempts use it.
	isSaved bool

	// timedOffsets is the sum of the positions whose times are saved. Only saveTimes uses it and timesDue, and never concurrently.
	timedOffsets int64
	timesDue     time.Time

	saving sync.Mutex // taken before the locks of tracker and job
}

func (h *Host) newWorker(d *definition, job *supervisor.Job) *worker {
	w := &worker{
		o: h.o, definitions: h.definitions, errorsTables: h.errorsTables, progresses: h.progresses, starter: h.starter, memory: h.memory,
		def: d, job: job, log: job.Label("ingestion", d.Name), tracker: newTracker(), awaited: make(chan struct{}, 1),
	}
	for partition, finding := range d.Lost {
		w.lost.Store(partition, finding)
	}
	view := h.o.Meta.View()
	if saved := progressWithProblems(view, d); saved.isFailing(d) && saved.NeedsPerson && d.Topics == "" {
		partitions := int32(1) // of a topic that was deleted, the end is never seen
		if topic, exists := view.TopicByID(d.TopicID); exists {
			partitions = topic.Partitions()
		}
		w.tracker.inherit(saved, partitions)
	}
	return w
}

// Run begins after the worker of the previous version has saved its progress.
func (w *worker) Run(ctx context.Context) error {
	if w.def.isOrphan(w.o.Meta.View()) {
		return w.definitions.remove(ctx, w.def)
	}
	if w.def.isAbandoned(w.o.Meta.View()) {
		return w.removeRefill(ctx)
	}
	if len(w.def.ReplacedRuns) > 0 {
		return w.removeReplacedErrors(ctx)
	}
	if following := w.definitions.followTable(w.def); following != nil {
		w.job.Restarting(supervisor.Whole, errRedefined)
		if following.TableID != w.def.TableID {
			w.recountRest(ctx, following)
		}
		return w.definitions.store(ctx, following)
	}
	stored, err := loadProgress(w.o.Meta.View(), w.def)
	if err != nil {
		return err
	}
	w.tracker.load(stored)
	stopTracking := w.progresses.track(w)
	defer stopTracking()
	w.saveTimes(ctx)
	var tasks sync.WaitGroup
	tasks.Go(func() { w.keepSaving(ctx) })
	tasks.Go(func() { w.job.Every(ctx, "measuring the lag", endsInterval, w.measureEnds) })
	switch {
	case w.def.Topics != "": // during a pause, its new members are paused too
		w.job.Every(ctx, supervisor.Whole, checkInterval, w.followTopics)
	case !w.def.Paused || w.def.isReplaying():
		w.job.Retry(ctx, supervisor.Whole, func(ctx context.Context) error {
			defer w.tracker.touch()
			return w.attempt(w.o.AsCreator(ctx, w.def.Creator))
		})
	}
	tasks.Wait()
	w.save(context.WithoutCancel(ctx))
	return nil
}

// attempt runs the program that the definition calls for. It returns nil only when the definition has changed.
func (w *worker) attempt(ctx context.Context) error {
	if err := w.saveDefinition(ctx); err != nil {
		return err
	}
	if err := w.sleepWhileEnded(ctx); err != nil {
		return err
	}
	if err := w.definitions.checkEarlierTopics(ctx, w.def); err != nil {
		return err
	}
	table := storedTable{o: w.o, def: w.def}
	if pending := w.def.pendingRestart(); pending != nil {
		return clearer{run: newRun(w, table, w.def.Source)}.clearTable(ctx, pending)
	}
	if w.def.isReplaying() {
		return replayer{run: newRun(w, table, w.def.Replay.Run)}.replay(ctx)
	}
	err := newFollower(newRun(w, table, w.def.Source)).follow(ctx)
	if errors.Is(err, errPartitionsAdded) || (err != nil && ctx.Err() == nil && w.progresses.isIdle(w.def)) {
		return w.attempt(ctx)
	}
	return err
}

// saveDefinition waits until a recovery from the object store would find the definition, since a node sees it before that. A recovery
// that found only its rows would store their records again, under another source.
func (w *worker) saveDefinition(ctx context.Context) error {
	if w.isSaved {
		return nil
	}
	err := w.o.SaveCatalog(ctx)
	w.isSaved = err == nil
	return err
}

// report returns a copy of the progress, with the current failures.
func (w *worker) report() (p progress, loaded bool) {
	p, loaded = w.tracker.snapshot()
	if loaded {
		w.job.Progress(p.offsets(), w.tracker.isCaughtUp())
	}
	if p.LastError != "" {
		stored, err := loadProgress(w.o.Meta.View(), w.def)
		if err == nil && stored.LastError == "" && stored.Errors == p.Errors && stored.Missed == p.Missed { // a purge has erased it
			p.LastError = ""
		}
	}
	failures, needsPerson := w.failures()
	p.Failure = supervisor.Summarize(failures)
	p.Blocked = firstBlocker(failures)
	p.NeedsPerson = needsPerson
	if p.Failure != "" {
		p.Failed = w.def.Version
		p.Rebuilding = !slices.ContainsFunc(failures, func(f supervisor.Failure) bool { return !errors.Is(f.Err, errRebuilding) })
	}
	return p, loaded
}

// failures returns those of the job, or else the one that a restart or a move has not ended.
func (w *worker) failures() (failures []supervisor.Failure, needsPerson bool) {
	if w.progresses.isIdle(w.def) {
		return nil, false
	}
	failures = w.job.Failures()
	inherited := w.tracker.inheritedFailure()
	if len(failures) == 0 && inherited != "" {
		failures = []supervisor.Failure{{Err: errors.New(inherited)}}
	}
	return failures, slices.ContainsFunc(failures, func(f supervisor.Failure) bool {
		return !errors.Is(f.Err, errRebuilding) && (inherited != "" || tablejob.NeedsPerson(w.job, f))
	})
}

// keepSaving saves the progress while it changes. An idle ingestion sleeps, since waking up is all that it would cost.
func (w *worker) keepSaving(ctx context.Context) {
	interval := saveInterval
	if w.def.Refills != "" {
		interval = refillSaveInterval
	}
	for w.job.Wait(ctx, interval, nil) {
		isSettled := w.save(ctx)
		w.saveTimes(ctx)
		if isSettled {
			w.job.Wait(ctx, idleInterval, w.tracker.touched)
		}
	}
}

// save stores the progress if it has changed, and reports whether it is stored and has no failure, which could end at any time.
// A progress that is lost, or overwritten by another node's, only makes work be repeated.
func (w *worker) save(ctx context.Context) (isSettled bool) {
	w.saving.Lock()
	defer w.saving.Unlock()
	view := w.o.Meta.View() // before the report, which then knows of every purge that this does
	p, loaded := w.report()
	value := jobrecord.Encode(p)
	current, exists := view.Get(w.def.progressKey())
	if !loaded || !exists {
		return false
	}
	if bytes.Equal(current.Value, value) {
		return p.Failure == ""
	}
	if stored, err := loadProgress(view, w.def); err != nil || stored.isAhead(p) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	if _, err := w.o.Meta.Do(ctx, meta.CasKv{Key: w.def.progressKey(), Expected: current.Version, Value: value}); err != nil {
		w.log.Debug("the progress of the ingestion was not saved", "error", err)
	}
	return false // the next call sees whether it was
}

func (w *worker) measureEnds(ctx context.Context) error {
	b := w.progresses.backlogOf(ctx, w.def)
	for partition, end := range b.committed {
		w.tracker.sawEnd(int32(partition), end)
	}
	w.tracker.sawAcknowledged(b.acknowledged)
	return nil
}
