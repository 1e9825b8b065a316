// Package failing tracks a node's background work that keeps failing. The list of jobs, its metric and readiness all show what it has.
// [Guard] makes a panic such a failure.
package failing

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// minStreak is the time between a task's first and latest failure from which it is listed.
	minStreak = time.Minute
	// minPasses is the number of failures in a row from which a task of [Tracker.ReportPass] is listed, however soon they come.
	minPasses = 3
	// attemptTime is how long an attempt may take to fail, with the retries of its requests.
	attemptTime = 10 * time.Minute
)

// Kind is a kind of background work. Users see it as the kind of a job.
type Kind string

// The kinds of work.
const (
	Snapshot          Kind = "snapshot"
	Upload            Kind = "upload"
	Compaction        Kind = "compaction"
	Retention         Kind = "retention"
	GarbageCollection Kind = "gc"
	Statistics        Kind = "statistics"
)

// Kinds returns all kinds.
func Kinds() []Kind {
	return []Kind{Snapshot, Upload, Compaction, Retention, GarbageCollection, Statistics}
}

// Task is a piece of work that succeeds or fails by itself. Without a table and a topic, it belongs to the whole node.
type Task struct {
	Kind  Kind   `json:"kind"`
	Table uint64 `json:"table,omitempty"`
	Topic string `json:"topic,omitempty"`
	// Part tells apart tasks that are otherwise equal, and begins the reason of a failure.
	Part string `json:"-"`
}

// OfPartition returns a task of the partition with a name of the form TOPIC-N.
func OfPartition(kind Kind, name string) Task {
	return Task{Kind: kind, Topic: name[:max(strings.LastIndexByte(name, '-'), 0)], Part: name}
}

// Failure stands for the failing tasks that differ only in their parts. Nodes exchange it as JSON.
type Failure struct {
	Task   Task   `json:"task"`
	Reason string `json:"reason"`
}

// streak is the failures of a task since its last success.
type streak struct {
	first, latest, expires time.Time
	err                    error
	passes                 int // those of the failures that [Tracker.ReportPass] has recorded
}

// Tracker is safe for concurrent use. Its zero value is ready, and a nil one tracks nothing.
type Tracker struct {
	mu      sync.Mutex
	streaks map[Task]streak
	pruned  time.Time
}

// Report records the outcome of an attempt, which is nil for a success. interval is the longest pause before a failed task is tried
// again. A task that is not reported for two of them is forgotten, since it has ended or moved, or reports only its failures.
func (t *Tracker) Report(task Task, interval time.Duration, err error) {
	t.report(task, interval, err, 0)
}

// ReportPass is [Tracker.Report] for a pass over a log, which is repeated only after a pause. So a few failures are enough to list it.
func (t *Tracker) ReportPass(task Task, interval time.Duration, err error) {
	t.report(task, interval, err, 1)
}

func (t *Tracker) report(task Task, interval time.Duration, err error, passes int) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil {
		delete(t.streaks, task)
		return
	}
	now := time.Now()
	if t.streaks == nil {
		t.streaks = map[Task]streak{}
	}
	if now.Sub(t.pruned) > attemptTime {
		t.pruned = now
		maps.DeleteFunc(t.streaks, func(_ Task, s streak) bool { return now.After(s.expires) })
	}
	next := streak{first: now, latest: now, expires: now.Add(interval).Add(interval).Add(attemptTime), err: err, passes: passes}
	if earlier := t.streaks[task]; now.Before(earlier.expires) {
		next.first = earlier.first
		next.passes += earlier.passes
	}
	t.streaks[task] = next
}

// List returns what keeps failing, in no particular order.
func (t *Tracker) List() (failures []Failure) {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	groups := map[Task][]Task{}
	for task, s := range t.streaks {
		isLasting := s.latest.Sub(s.first) >= minStreak || s.passes >= minPasses
		if isLasting && time.Now().Before(s.expires) {
			whole := task
			whole.Part = ""
			groups[whole] = append(groups[whole], task)
		}
	}
	for whole, tasks := range groups {
		shown := slices.MinFunc(tasks, func(a, b Task) int { return cmp.Compare(a.Part, b.Part) })
		s := t.streaks[shown]
		cause, _, _ := strings.Cut(s.err.Error(), "\n")
		reason := fmt.Sprintf("%s, since %s: %s", shown.Part, s.first.UTC().Format(time.RFC3339), cause)
		if len(tasks) > 1 {
			reason += fmt.Sprintf(" (and %d more)", len(tasks)-1)
		}
		failures = append(failures, Failure{Task: whole, Reason: reason})
	}
	return failures
}

// Warnings returns what readiness should report. It has neither names nor errors, since anybody may read it.
func (t *Tracker) Warnings() []string {
	kinds := map[string]bool{}
	for _, f := range t.List() {
		kinds[string(f.Task.Kind)] = true
	}
	if len(kinds) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("background work keeps failing (%s); 'tidemark jobs' has the cause", strings.Join(slices.Sorted(maps.Keys(kinds)), ", "))}
}
