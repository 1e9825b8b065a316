package ingest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/meta"
)

const (
	saveInterval = 2 * time.Second
	saveTimeout  = 5 * time.Second
	// endsInterval is how often the lag is measured while no records arrive to tell it.
	endsInterval = 10 * time.Second
	// A failure that says nothing about the ingestion, such as a change of leader, is reported when it has lasted so long.
	transientTime = 10 * time.Second
	// wholeIngestion stands for a partition in failures that are not one's own.
	wholeIngestion int32 = -1
)

var retries = backoff.Policy{Min: 50 * time.Millisecond, Max: 5 * time.Second}

// errRedefined ends a run that has changed its own definition. The next worker goes on.
var errRedefined = errors.New("the definition has changed")

// worker runs one version of a definition.
type worker struct {
	*Service
	*definition
	log  *slog.Logger
	stop context.CancelFunc
	done chan struct{}

	saving sync.Mutex // taken before state
	state  struct {
		sync.Mutex
		loaded   bool
		progress progress
		ends     map[int32]int64
		failures map[int32]*failure
	}
}

type failure struct {
	since    time.Time
	reported string // empty while it may be transient
}

// startWorker runs a definition, once the worker of its previous version, if any, has saved its progress.
func (s *Service) startWorker(d *definition, previous *worker) *worker {
	ctx, cancel := context.WithCancel(context.Background())
	w := &worker{Service: s, definition: d, log: s.o.Log.With("ingestion", d.Name), stop: cancel, done: make(chan struct{})}
	w.state.ends, w.state.failures = map[int32]int64{}, map[int32]*failure{}
	s.running.Go(func() {
		defer close(w.done)
		if previous != nil {
			<-previous.done
		}
		p, err := loadProgress(s.o.Meta.View(), d)
		if err != nil {
			w.log.Error("the ingestion cannot start", "error", err)
			return
		}
		w.state.Lock()
		w.state.progress, w.state.loaded = p, true
		w.state.Unlock()
		var tasks sync.WaitGroup
		tasks.Go(func() { every(ctx, saveInterval, w.save) })
		tasks.Go(func() { every(ctx, endsInterval, w.measureEnds) })
		if !d.Paused {
			w.retry(ctx, wholeIngestion, w.runOnce)
		}
		tasks.Wait()
		w.save(context.WithoutCancel(ctx))
	})
	return w
}

func every(ctx context.Context, interval time.Duration, f func(context.Context)) {
	for ctx.Err() == nil {
		f(ctx)
		_ = backoff.Sleep(ctx, interval) // the loop checks ctx
	}
}

// retry calls f with the creator's rights until ctx ends, and reports its errors.
func (w *worker) retry(ctx context.Context, partition int32, f func(context.Context) error) {
	for try := 0; ; try++ {
		err := w.guarded(auth.NewContext(ctx, w.o.Identities.SessionOf(w.Creator)), f)
		if ctx.Err() != nil || errors.Is(err, errRedefined) {
			return
		}
		if w.fail(partition, err) {
			try = 0
		}
		_ = backoff.Sleep(ctx, retries.Delay(try)) // f checks ctx
	}
}

// guarded confines a panic to its ingestion. Records are untrusted, and arrow-go panics on input that it does not expect.
func (w *worker) guarded(ctx context.Context, f func(context.Context) error) (err error) {
	defer func() {
		if r := recover(); r != nil {
			w.log.Error("panic in an ingestion", "panic", r, "stack", string(debug.Stack()))
			err = fmt.Errorf("internal error: %v", r)
		}
	}()
	return f(ctx)
}

// fail notes an error, and reports whether it is the first since the last progress.
func (w *worker) fail(partition int32, err error) (first bool) {
	w.state.Lock()
	defer w.state.Unlock()
	f := w.state.failures[partition]
	first = f == nil
	if first {
		f = &failure{since: time.Now()}
		w.state.failures[partition] = f
	}
	switch tableservice.KindOf(err) {
	case tableservice.Unavailable, tableservice.NotLeader, tableservice.Aborted, tableservice.TimedOut, tableservice.Canceled:
		if time.Since(f.since) < transientTime {
			return first
		}
	}
	text := shorten(tableservice.Message(err))
	if f.reported != text {
		w.log.Warn("the ingestion is failing; retrying", "error", text)
	}
	f.reported = text
	return first
}

func shorten(text string) string { return strings.ToValidUTF8(fmt.Sprintf("%.1000s", text), "\uFFFD") }

// recovered ends a failure.
func (w *worker) recovered(partition int32) {
	w.state.Lock()
	defer w.state.Unlock()
	delete(w.state.failures, partition)
}

// snapshot returns a copy of the progress, with the first failure.
func (w *worker) snapshot() (p progress, loaded bool) {
	w.state.Lock()
	defer w.state.Unlock()
	p = w.state.progress.clone()
	p.Failure, p.Failed = "", 0
	for _, partition := range slices.Sorted(maps.Keys(w.state.failures)) {
		if text := w.state.failures[partition].reported; text != "" {
			p.Failure, p.Failed = text, w.stored
			break
		}
	}
	return p, w.state.loaded
}

// save stores the progress if it has changed. One that is lost, or overwritten by another node's, only makes work be repeated.
func (w *worker) save(ctx context.Context) {
	w.saving.Lock()
	defer w.saving.Unlock()
	p, _ := w.snapshot()
	view, value := w.o.Meta.View(), encode(p)
	current, exists := view.Get(w.progressKey())
	stored, err := loadProgress(view, w.definition)
	if !exists || err != nil || bytes.Equal(current.Value, value) || stored.isAhead(p) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	if _, err := w.o.Meta.Do(ctx, meta.CasKv{Key: w.progressKey(), Expected: current.Version, Value: value}); err != nil {
		w.log.Debug("the progress of the ingestion was not saved", "error", err)
	}
}

func (w *worker) measureEnds(ctx context.Context) {
	for partition, end := range w.ends(ctx, w.definition) {
		w.sawEnd(int32(partition), end)
	}
}

func (w *worker) sawEnd(partition int32, end int64) {
	w.state.Lock()
	defer w.state.Unlock()
	if end >= 0 {
		w.state.ends[partition] = end
	}
}

func (w *worker) lag() (lag int64) {
	w.state.Lock()
	defer w.state.Unlock()
	for partition, end := range w.state.ends {
		lag += max(end-w.state.progress.position(partition).Next, 0)
	}
	return lag
}

func (w *worker) position(partition int32) position {
	w.state.Lock()
	defer w.state.Unlock()
	return w.state.progress.position(partition)
}

// update changes the progress.
func (w *worker) update(f func(*progress)) {
	w.state.Lock()
	defer w.state.Unlock()
	f(&w.state.progress)
}

// redefine stores a changed copy of the definition, which replaces this worker.
func (w *worker) redefine(ctx context.Context, change func(*definition)) error {
	w.save(ctx)
	d := *w.definition
	change(&d)
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	if err := w.store(ctx, &d); err != nil && !errors.Is(err, errChanged) {
		return err
	}
	return errRedefined
}
