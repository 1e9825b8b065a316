// Package progress reports work that stays at one step for long, in the log and as warnings for readiness.
package progress

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"
)

const (
	// slowStep is the time after which a step is reported.
	slowStep = 10 * time.Second
	// logInterval is how often it is logged from then on.
	logInterval = time.Minute
)

// Tracker watches work that is under way. It is safe for concurrent use, and its zero value is ready.
type Tracker struct {
	mu    sync.Mutex
	works []*work
}

// work is guarded by its tracker's lock.
type work struct {
	tracker *Tracker
	name    string
	step    string
	since   time.Time
	timer   *time.Timer
	isEnded bool
}

type workKey struct{}

// Begin watches some work until end is called. The work passes the returned context to [Step]. Anybody may read the name and the steps.
func (t *Tracker) Begin(ctx context.Context, logger *slog.Logger, name, step string) (_ context.Context, end func()) {
	w := &work{tracker: t, name: name, step: step, since: time.Now()}
	t.mu.Lock()
	defer t.mu.Unlock()
	w.timer = time.AfterFunc(slowStep, func() { w.log(logger) })
	t.works = append(t.works, w)
	return context.WithValue(ctx, workKey{}, w), w.end
}

func (w *work) log(logger *slog.Logger) {
	w.tracker.mu.Lock()
	step, took := w.step, time.Since(w.since)
	isSlow := !w.isEnded && took >= slowStep
	if isSlow {
		w.timer.Reset(logInterval)
	}
	w.tracker.mu.Unlock()
	if isSlow {
		logger.Warn(w.name+" is slow", "step", step, "took", took.Round(time.Second))
	}
}

func (w *work) end() {
	t := w.tracker
	t.mu.Lock()
	defer t.mu.Unlock()
	w.isEnded = true
	w.timer.Stop()
	t.works = slices.DeleteFunc(t.works, func(other *work) bool { return other == w })
}

// Step says that the context's work has begun another step. It does nothing if there is no such work.
func Step(ctx context.Context, step string) {
	w, isWatched := ctx.Value(workKey{}).(*work)
	if !isWatched {
		return
	}
	w.tracker.mu.Lock()
	defer w.tracker.mu.Unlock()
	if w.isEnded {
		return
	}
	w.step = step
	w.since = time.Now()
	w.timer.Reset(slowStep)
}

// Warnings describes the work that is slow.
func (t *Tracker) Warnings() (warnings []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, w := range t.works {
		if took := time.Since(w.since); took >= slowStep {
			warnings = append(warnings, fmt.Sprintf("%s has been %s for %v", w.name, w.step, took.Round(time.Second)))
		}
	}
	return warnings
}
