package supervisor

import (
	"fmt"
	"sync"
	"time"
)

// A part that restarts minRestarts times over at least minRestartsTime without progress is failing, until the job progresses or
// restartsMemory passes without another restart. Each restart alone may look harmless: its error is transient, or there is none.
const (
	minRestarts     = 5
	minRestartsTime = 10 * time.Second
	restartsMemory  = time.Minute
)

// restarts counts the restarts of a job's parts since its last progress. The successive workers of a job share it.
type restarts struct {
	mu       sync.Mutex
	position int64 // the highest so far
	byPart   map[string]restartSeries
}

type restartSeries struct {
	count       int
	first, last time.Time
	cause       error
}

func (r *restarts) add(part string, cause error, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	series := r.byPart[part]
	if series.count == 0 || now.Sub(series.last) >= restartsMemory {
		series = restartSeries{first: now}
	}
	series.count++
	series.last = now
	series.cause = cause
	if r.byPart == nil {
		r.byPart = map[string]restartSeries{}
	}
	r.byPart[part] = series
}

func (r *restarts) advance(position int64, isCaughtUp bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if position > r.position || isCaughtUp {
		r.position = position
		r.byPart = nil
	}
}

// failures returns one for each part that keeps restarting. Its text has no count, since some jobs store each new text.
func (r *restarts) failures(now time.Time) map[string]Failure {
	r.mu.Lock()
	defer r.mu.Unlock()
	failures := map[string]Failure{}
	for part, s := range r.byPart {
		if s.count >= minRestarts && s.last.Sub(s.first) >= minRestartsTime && now.Sub(s.last) < restartsMemory {
			failures[part] = Failure{Part: part, Err: fmt.Errorf("it keeps restarting without progress: %v", s.cause), Since: s.first}
		}
	}
	return failures
}

// Restarting notes that a part is about to begin again without having failed. [Job.Retry] notes the restarts after errors itself.
// A worker calls it for [Whole] before it stores a new version of its own job, and its successor then goes on counting.
func (j *Job) Restarting(part string, cause error) {
	if part == Whole {
		j.restartsItself.Store(true)
	}
	j.restarts.add(part, cause, j.Now())
}

// Progress notes how far the job is, as a number that rises with its work. A rise, or having nothing left to do, ends a series of
// restarts.
func (j *Job) Progress(position int64, isCaughtUp bool) { j.restarts.advance(position, isCaughtUp) }
