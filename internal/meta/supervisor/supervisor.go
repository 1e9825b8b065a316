// Package supervisor runs the workers of a node's background jobs.
//
// It chooses the node that owns a job, keeps one worker for each job, and retries with backoff. A job consists of parts, such as
// partitions, buckets or topics. A failure or panic holds up only the part that has it, and is reported under that part's name.
//
// Ownership is advisory. Two nodes can run a job at once while their metadata differs, so what a worker stores must be
// conditional or repeatable.
//
// Supervisor.mu is taken before Job.mu, and that before restarts.mu. None is held while a worker runs.
//
// [Owner] goes by which nodes reach the store, the abilities that each process reports, drains, and then a hash.
// A part that keeps restarting is failing until its worker reports progress.
package supervisor

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

// Clock is the source of time for backoff, intervals and the age of failures. A nil field stands for the system's clock.
type Clock struct {
	Now   func() time.Time
	After func(time.Duration) <-chan time.Time
}

// Options configure [New].
type Options struct {
	Clock   Clock
	Log     *slog.Logger
	Backoff backoff.Policy
	// Transient, if not nil, identifies errors that usually pass by themselves, such as a change of leader. They are reported
	// only once their part has failed for TransientFor.
	Transient    func(error) bool
	TransientFor time.Duration
}

// Worker runs one version of a job.
type Worker interface {
	// Run works until ctx ends or nothing is left to do. After an error or a panic it is called again, with backoff, and after
	// [Job.Suspend] when the job is resumed or stopped.
	Run(ctx context.Context) error
}

// Supervisor keeps the workers of one kind of job, by key. It is safe for concurrent use.
type Supervisor[K comparable, W Worker] struct {
	options Options

	mu       sync.Mutex
	closed   bool
	current  map[K]*entry[W]
	stopping map[K]*entry[W] // the last stopped worker of a key, until it has returned
}

type entry[W Worker] struct {
	version uint64
	worker  W
	job     *Job
	cancel  context.CancelFunc
}

// New returns a supervisor without workers. The caller must call [Supervisor.Close].
func New[K comparable, W Worker](o Options) *Supervisor[K, W] {
	return &Supervisor[K, W]{options: o, current: map[K]*entry[W]{}, stopping: map[K]*entry[W]{}}
}

// Reconcile makes the workers match wanted, which maps the jobs of this node to the versions of their definitions. It does not
// wait for workers, but one begins to run only after its predecessor with the same key has returned.
//
// create must not block or call the supervisor. A job for which it fails is left out, and Reconcile returns all such errors.
func (s *Supervisor[K, W]) Reconcile(wanted map[K]uint64, create func(K, *Job) (W, error)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.updateLocked(maps.Keys(s.current), wanted, create)
}

// Update is [Supervisor.Reconcile] for some keys, among which are the keys of wanted. The other jobs stay as they are.
func (s *Supervisor[K, W]) Update(keys iter.Seq[K], wanted map[K]uint64, create func(K, *Job) (W, error)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.updateLocked(keys, wanted, create)
}

func (s *Supervisor[K, W]) updateLocked(keys iter.Seq[K], wanted map[K]uint64, create func(K, *Job) (W, error)) error {
	if s.closed {
		return nil
	}
	replaced := map[K]*Job{}
	for key := range keys {
		running := s.current[key]
		version, isWanted := wanted[key]
		if running != nil && (!isWanted || version != running.version) {
			replaced[key] = running.job
			s.stopLocked(key)
		}
	}
	var errs []error
	for key, version := range wanted {
		if s.current[key] == nil {
			errs = append(errs, s.startLocked(key, version, replaced[key], create))
		}
	}
	return errors.Join(errs...)
}

func (s *Supervisor[K, W]) startLocked(key K, version uint64, replaced *Job, create func(K, *Job) (W, error)) error {
	job := NewJob(s.options)
	if replaced != nil && replaced.restartsItself.Load() { // after a change by somebody else, the job starts afresh
		job.restarts = replaced.restarts
	}
	worker, err := create(key, job)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	started := &entry[W]{version: version, worker: worker, job: job, cancel: cancel}
	predecessor := s.stopping[key]
	s.current[key] = started
	go func() {
		if predecessor != nil {
			job.awaitPredecessor(predecessor.job)
		}
		job.started.Store(true)
		s.run(ctx, key, started)
	}()
	return nil
}

// run runs a worker until it has ended or is suspended.
func (s *Supervisor[K, W]) run(ctx context.Context, key K, e *entry[W]) {
	e.job.Retry(ctx, Whole, e.worker.Run)
	if !e.job.park(ctx, func() { go s.run(ctx, key, e) }) {
		s.finish(key, e)
	}
}

// stopTime is how long a worker may take to stop before its successor is failing.
const stopTime = time.Minute

func (j *Job) awaitPredecessor(predecessor *Job) {
	late := time.NewTimer(stopTime)
	defer late.Stop()
	select {
	case <-predecessor.done:
	case <-late.C:
		j.Report(Whole, errors.New("its previous worker does not stop"))
		<-predecessor.done
		j.Report(Whole, nil)
	}
}

// finish marks a worker as returned. One that ended by itself stays current, so that its version is not started again.
func (s *Supervisor[K, W]) finish(key K, finished *entry[W]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping[key] == finished {
		delete(s.stopping, key)
	}
	close(finished.job.done)
}

func (s *Supervisor[K, W]) stopLocked(key K) {
	stopped := s.current[key]
	stopped.cancel()
	stopped.job.Resume()
	delete(s.current, key)
	select {
	case <-stopped.job.done:
	default:
		s.stopping[key] = stopped
	}
}

// Get returns the current worker of a job, which may still be waiting for its predecessor.
func (s *Supervisor[K, W]) Get(key K) (worker W, found bool) {
	worker, _, found = s.Find(key)
	return worker, found
}

// Find is [Supervisor.Get] that also returns the worker's job.
func (s *Supervisor[K, W]) Find(key K) (worker W, job *Job, found bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	running, found := s.current[key]
	if !found {
		return worker, nil, false
	}
	return running.worker, running.job, true
}

// Workers returns the current workers, in no particular order.
func (s *Supervisor[K, W]) Workers() []W {
	s.mu.Lock()
	defer s.mu.Unlock()
	workers := make([]W, 0, len(s.current))
	for _, running := range s.current {
		workers = append(workers, running.worker)
	}
	return workers
}

// Unfinished returns the keys that have a worker which has not returned, be it current or stopped.
func (s *Supervisor[K, W]) Unfinished() map[K]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	keys := map[K]bool{}
	for _, entries := range []map[K]*entry[W]{s.current, s.stopping} {
		for key, e := range entries {
			select {
			case <-e.job.done:
			default:
				keys[key] = true
			}
		}
	}
	return keys
}

// WaitStopped waits until the workers that were stopped so far have returned. If ctx ends first, it returns the cause.
func (s *Supervisor[K, W]) WaitStopped(ctx context.Context) error {
	s.mu.Lock()
	stopping := slices.Collect(maps.Values(s.stopping))
	s.mu.Unlock()
	for _, stopped := range stopping {
		select {
		case <-stopped.job.done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// Close stops all workers and waits for them like [Supervisor.WaitStopped]. No worker starts afterwards.
func (s *Supervisor[K, W]) Close(ctx context.Context) error {
	s.mu.Lock()
	s.closed = true
	for key := range s.current {
		s.stopLocked(key)
	}
	s.mu.Unlock()
	return s.WaitStopped(ctx)
}
