package orders

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidemark-io/tidemark/internal/testing/simulation"
)

const (
	// stepPatience is how long a step may wait for timers, such as a retry or a lease, before the next step begins beside it.
	stepPatience = 20 * time.Second
	// resumePatience replaces it when a held request has gone on. It allows for a retry, and is too short for the checks by which a
	// former owner would notice a takeover.
	resumePatience = 2 * time.Second
	// heldPatience replaces both while a request of the step's process is held.
	heldPatience = 10 * time.Millisecond
	// stepTimeout ends the context of a step.
	stepTimeout = 2 * time.Minute
	// requestTime keeps the timers that a process starts between its requests from firing in one instant, in no fixed order.
	requestTime = time.Microsecond
)

// World is one run of a scene. The scene's goroutine calls its methods, and serves the requests while it does. [World.Failf],
// [World.Logf] and the stores and backends that it returns are for any goroutine.
type World struct {
	// T is the test of the run's bubble, for fixtures. A broken promise goes to [World.Failf].
	T *testing.T

	schedule Schedule
	wake     chan struct{} // holds a token when a request has arrived or a step has ended

	// Only the scene's goroutine uses these.
	steps     []string                 // the process of each that has begun
	exempt    []string                 // prefixes of keys
	hasFaults bool                     // the current step can have faults
	lastSteps map[string]chan struct{} // by process; closed when its steps have ended
	counts    map[string]int           // of named requests, by process and operation
	queue     []*request
	held      []*request
	named     []*request // in the order in which they were served
	cleanups  []func()

	mu       sync.Mutex
	arrived  []*request
	isOver   bool // requests are served at once
	trace    []traceLine
	failures []string
}

func newWorld(t *testing.T, schedule Schedule) *World {
	return &World{T: t, schedule: schedule, wake: make(chan struct{}, 1), lastSteps: map[string]chan struct{}{}, counts: map[string]int{}}
}

// Exempt keeps faults from the requests for keys with a prefix. It is for objects that no process of the scene changes for another.
func (w *World) Exempt(prefix string) { w.exempt = append(w.exempt, prefix) }

// Prepare runs work without faults, and returns when it has ended. It is for what a scene begins and ends with.
func (w *World) Prepare(title string, work func(context.Context)) {
	w.Logf("%s", title)
	if !w.serveUntil(w.start("", work), func() time.Duration { return 2 * stepTimeout }) {
		w.Failf("%q has not ended", title)
	}
}

// Step runs the next step of a process, after its earlier ones. Any request that is made meanwhile can have a fault. It returns when
// the work has ended or is blocked, and the requests that were held until this step have gone on.
func (w *World) Step(process, title string, work func(context.Context)) {
	w.hasFaults = true
	w.step(process, title, work)
}

// StepWithoutFaults is [World.Step] for work that only runs while earlier steps are held, which keeps a scene small. Those can
// have further faults when they go on.
func (w *World) StepWithoutFaults(process, title string, work func(context.Context)) {
	w.step(process, title, work)
}

func (w *World) step(process, title string, work func(context.Context)) {
	w.steps = append(w.steps, process)
	w.Logf("step %d: %s %s", len(w.steps), process, title)
	w.await(process, w.start(process, work), stepPatience)
	w.hasFaults = true
	defer func() { w.hasFaults = false }()
	for {
		i := slices.IndexFunc(w.held, func(r *request) bool { return r.fault.Until <= len(w.steps) })
		if i < 0 {
			return
		}
		r := w.held[i]
		w.held = slices.Delete(w.held, i, i+1)
		w.release(r)
		w.await(r.process, w.lastSteps[r.process], resumePatience)
	}
}

// Afterwards runs work of a process without faults, as soon as the last step is over. No request is held for it.
func (w *World) Afterwards(process, title string, work func(context.Context)) {
	w.Logf("%s %s", process, title)
	w.await(process, w.start(process, work), stepPatience)
}

// Settle waits until the work of all processes has ended.
func (w *World) Settle() {
	for process, done := range w.lastSteps {
		if !w.serveUntil(done, func() time.Duration { return 2 * stepTimeout }) {
			w.Failf("a call of %s has not returned, although its context has ended", process)
		}
	}
}

// Cleanup registers a function that stops a process when the scene has returned.
func (w *World) Cleanup(stop func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cleanups = append(w.cleanups, stop)
}

// Failf reports a broken promise. The scene goes on.
func (w *World) Failf(format string, args ...any) {
	w.Logf("FAILED: "+format, args...)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failures = append(w.failures, fmt.Sprintf(format, args...))
}

// HasSchedule reports whether any request of this run is to have a fault.
func (w *World) HasSchedule() bool { return len(w.schedule) > 0 }

// traceLine is formatted only if the trace is printed.
type traceLine struct {
	format string
	args   []any
}

// Logf adds a line to the trace that a repeated schedule prints. The arguments must not change afterwards.
func (w *World) Logf(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.trace = append(w.trace, traceLine{format, args})
}

func (w *World) formatTrace() string {
	var text strings.Builder
	for _, line := range w.trace {
		fmt.Fprintf(&text, line.format+"\n", line.args...)
	}
	return text.String()
}

// start returns a channel that is closed when the work has ended.
func (w *World) start(process string, work func(context.Context)) chan struct{} {
	earlier, done := w.lastSteps[process], make(chan struct{})
	w.lastSteps[process] = done
	go func() {
		defer w.signal()
		defer close(done)
		if earlier != nil {
			<-earlier
		}
		ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
		defer cancel()
		work(ctx)
	}()
	return done
}

func (w *World) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// await serves requests until the steps of a process have ended or are blocked.
func (w *World) await(process string, done chan struct{}, patience time.Duration) {
	w.serveUntil(done, func() time.Duration {
		isWaiting := func(r *request) bool { return r.process == process && r.fault.Kind != LateEffect }
		if slices.ContainsFunc(w.held, isWaiting) {
			return heldPatience
		}
		return patience
	})
}

// serveUntil serves requests, and lets time pass if there are none. It reports whether done was closed, or is nil, before the
// patience had run out. Either way no request is waiting but those that are held.
func (w *World) serveUntil(done chan struct{}, patience func() time.Duration) bool {
	began := time.Now()
	for {
		awaitBlocked()
		w.admit()
		if len(w.queue) > 0 {
			next := w.queue[0]
			w.queue = w.queue[1:]
			if !simulation.Active() { // no time can pass while a waiting request holds a mutex that another goroutine wants
				time.Sleep(requestTime)
			}
			w.serve(next)
			continue
		}
		if done == nil || isClosed(done) {
			return true
		}
		left := patience() - time.Since(began)
		if left <= 0 {
			return false
		}
		select {
		case <-w.wake:
		case <-time.After(left):
		}
	}
}

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// admit queues the requests that have arrived. It sorts them, since their goroutines ran in no fixed order.
func (w *World) admit() {
	w.mu.Lock()
	arrived := w.arrived
	w.arrived = nil
	w.mu.Unlock()
	slices.SortStableFunc(arrived, func(a, b *request) int {
		return cmp.Or(cmp.Compare(a.process, b.process), cmp.Compare(a.operation, b.operation), cmp.Compare(shortKey(a.key), shortKey(b.key)))
	})
	w.queue = append(w.queue, arrived...)
}

// end lets every request go, and stops the processes.
func (w *World) end() {
	awaitBlocked()
	w.mu.Lock()
	w.isOver = true
	waiting := slices.Concat(w.held, w.queue, w.arrived)
	cleanups := w.cleanups
	w.mu.Unlock()
	for _, r := range waiting {
		r.reply(r.unavailable)
	}
	for _, stop := range slices.Backward(cleanups) {
		stop()
	}
}
