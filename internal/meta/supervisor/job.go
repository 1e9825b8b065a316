package supervisor

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/failing"
)

// Whole is the part under which a failure is reported that stops all of a job.
const Whole = ""

// Failure is the last error of a part that has not succeeded since.
type Failure struct {
	// Part names what is held up, as in "partition 3", or is [Whole].
	Part string
	Err  error
	// Since is the time of the first error in a row.
	Since time.Time
}

// Error returns the part's name, if it has one, and the error.
func (f Failure) Error() string {
	if f.Part == Whole {
		return f.Err.Error()
	}
	return f.Part + ": " + f.Err.Error()
}

// Unwrap returns Err.
func (f Failure) Unwrap() error { return f.Err }

// Job tracks the failures and the backoff of a worker's parts. It is safe for concurrent use.
type Job struct {
	options Options
	done    chan struct{}
	started atomic.Bool

	restarts       *restarts
	restartsItself atomic.Bool

	mu      sync.Mutex
	log     *slog.Logger
	failing map[string]*failingPart

	suspension suspension
}

type failingPart struct {
	since    time.Time
	count    int
	retryAt  time.Time
	reported error // nil while all errors may have been transient
}

// NewJob returns a job that no supervisor runs, for tests and for work with a lifetime of its own.
func NewJob(o Options) *Job {
	if o.Clock.Now == nil {
		o.Clock.Now = time.Now
	}
	if o.Clock.After == nil {
		o.Clock.After = time.After
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	return &Job{options: o, done: make(chan struct{}), restarts: &restarts{}, log: o.Log, failing: map[string]*failingPart{}}
}

// Label adds attributes, such as the job's name, to what the job logs, and returns that logger.
func (j *Job) Label(args ...any) *slog.Logger {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.log = j.log.With(args...)
	return j.log
}

// Done is closed when the job's worker has returned for the last time.
func (j *Job) Done() <-chan struct{} { return j.done }

// HasStarted reports whether a supervisor has begun to run the job's worker, which waits for its predecessor until then.
func (j *Job) HasStarted() bool { return j.started.Load() }

// Now returns the time of the job's clock.
func (j *Job) Now() time.Time { return j.options.Clock.Now() }

// Try calls f once and reports the result for the part. A panic becomes an error. An error after the end of ctx is returned but
// not reported, since it says nothing about the part.
func (j *Job) Try(ctx context.Context, part string, f func(context.Context) error) error {
	err := Guard(j.Label(), func() error { return f(ctx) })
	if ctx.Err() == nil {
		j.Report(part, err)
	}
	return err
}

// Retry repeats [Job.Try] with backoff until f succeeds or ctx ends. It calls f at least once. A long-running f resets the
// backoff by reporting nil for its part whenever it works. If it keeps failing again after that, without [Job.Progress], the part
// stays failing.
func (j *Job) Retry(ctx context.Context, part string, f func(context.Context) error) {
	for {
		err := j.Try(ctx, part, f)
		if err == nil || ctx.Err() != nil {
			return
		}
		if j.isFirstError(part) {
			j.restarts.add(part, err, j.Now())
		}
		if !j.Wait(ctx, j.Backoff(part), nil) {
			return
		}
	}
}

// isFirstError reports whether a part has failed once since it last worked.
func (j *Job) isFirstError(part string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	state := j.failing[part]
	return state != nil && state.count == 1
}

// Every repeats [Job.Try] until ctx ends, with a pause of interval after each call, whatever its result.
func (j *Job) Every(ctx context.Context, part string, interval time.Duration, f func(context.Context) error) {
	for ctx.Err() == nil {
		_ = j.Try(ctx, part, f) // Try has reported it
		j.Wait(ctx, interval, nil)
	}
}

// Wait returns true after d or a receive from wake, which may be nil, and false once ctx has ended.
func (j *Job) Wait(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	if ctx.Err() != nil {
		return false
	}
	select {
	case <-j.options.Clock.After(d):
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// Wake ends the present or the next [Job.Wait] on a channel, which must have a buffer of one. It never blocks.
func Wake(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// Report records an error of a part, or its success if err is nil. It logs each new error text and the recovery. Report nil for a
// part that no longer exists, too.
func (j *Job) Report(part string, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	state := j.failing[part]
	if err == nil {
		delete(j.failing, part)
		if state != nil && state.reported != nil {
			j.partLogLocked(part).Info("background work succeeds again")
		}
		return
	}
	now := j.Now()
	if state == nil {
		state = &failingPart{since: now}
		j.failing[part] = state
	}
	state.retryAt = now.Add(j.options.Backoff.Delay(state.count))
	state.count++
	isTransient := j.options.Transient != nil && j.options.Transient(err)
	if isTransient && now.Sub(state.since) < j.options.TransientFor {
		return
	}
	if state.reported == nil || state.reported.Error() != err.Error() {
		j.partLogLocked(part).Warn("background work is failing; retrying", "error", fmt.Sprintf("%.1000s", err))
	}
	state.reported = err
}

func (j *Job) partLogLocked(part string) *slog.Logger {
	if part == Whole {
		return j.log
	}
	return j.log.With("part", part)
}

// Backoff returns how long a failing part should still wait before its next try, and 0 for any other. Work that proceeds in
// rounds leaves out the parts for which it is positive.
func (j *Job) Backoff(part string) time.Duration {
	j.mu.Lock()
	defer j.mu.Unlock()
	state := j.failing[part]
	if state == nil {
		return 0
	}
	// The bound keeps a clock that was set back from stalling the part.
	return min(max(state.retryAt.Sub(j.Now()), 0), 2*j.options.Backoff.Max)
}

// Failure returns the error of a part among [Job.Failures], or nil.
func (j *Job) Failure(part string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if state := j.failing[part]; state != nil && state.reported != nil {
		return state.reported
	}
	return j.restarts.failures(j.Now())[part].Err
}

// Failures returns the reported failures and the parts that keep restarting. They are ordered by part, so that one of the whole job
// comes first.
func (j *Job) Failures() []Failure {
	j.mu.Lock()
	defer j.mu.Unlock()
	byPart := j.restarts.failures(j.Now())
	for part, state := range j.failing {
		if state.reported != nil {
			byPart[part] = Failure{Part: part, Err: state.reported, Since: state.since}
		}
	}
	return slices.SortedFunc(maps.Values(byPart), func(a, b Failure) int { return strings.Compare(a.Part, b.Part) })
}

// Summarize explains the first of some failures and names the others, which mostly have the same cause. It returns "" for none.
func Summarize(failures []Failure) string {
	if len(failures) == 0 {
		return ""
	}
	text := Shorten(failures[0].Error())
	if failures[0].Part == Whole || len(failures) == 1 {
		return text
	}
	var others []string
	for _, f := range failures[1:] {
		others = append(others, f.Part)
	}
	return text + " (also failing: " + Shorten(strings.Join(others, ", ")) + ")"
}

// Shorten cuts a text to the 1,000 characters that a reason may have, and makes it valid UTF-8.
func Shorten(text string) string { return strings.ToValidUTF8(fmt.Sprintf("%.1000s", text), "\uFFFD") }

// Guard is [failing.Guard]. Every goroutine that a worker starts needs it, or [Job.Try].
func Guard(log *slog.Logger, f func() error) error { return failing.Guard(log, f) }
