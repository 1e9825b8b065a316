package sqlwrite

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

const (
	// maxLockedTime bounds an attempt that has locked a primary-key table before its read, since all other writers wait for it.
	maxLockedTime = time.Minute
	// maxAttempts is rarely reached: one that has the lock fails only if the table is altered or rebuilt, or if it lacks memory.
	maxAttempts = 100
	// holdingWait is how long a statement waits for a worker while it has its turn at a lock, and at first also the other way round.
	holdingWait = time.Second
)

// Worker is the SQL worker that computes a statement's rows. An attempt acquires it before it locks a table.
type Worker interface {
	// Acquire returns once the statement can run without queuing. If it fails, nothing is held.
	Acquire(context.Context) error
	// Release may be called at any time between two runs of the statement, also if nothing is held.
	Release()
}

// noWorker is the [Worker] of a statement whose rows need none.
type noWorker struct{}

func (noWorker) Acquire(context.Context) error { return nil }
func (noWorker) Release()                      {}

// Attempt is one try at a statement, with the lock and the memory that the try holds. It is not safe for concurrent use.
type Attempt struct {
	service *Service
	memory  *reservation
	// lock is the load that has locked the table before the attempt's reads. It is nil in a first attempt.
	lock *load
	// batch is nil unless the attempt is one of [Service.Together].
	batch *batch
	// now is the time of the statement, for the columns that have it as their default.
	now time.Time
}

// firstAttempt returns an attempt that holds nothing.
func (s *Service) firstAttempt() *Attempt {
	return &Attempt{service: s, memory: &reservation{budgets: s.o.Memory}, now: s.o.Now().UTC()}
}

// Retry calls run, which runs one statement, and calls it again after a conflict. The first attempt locks nothing while it
// reads. The others lock their table first, so that a busy table cannot starve them. They acquire worker before that, and run
// should release it as soon as it has computed the rows.
func (s *Service) Retry(ctx context.Context, worker Worker, run func(context.Context, *Attempt) error) error {
	first := s.firstAttempt()
	return first.retryAfter(ctx, run(ctx, first), worker, run)
}

// retryAfter takes the error of a first attempt.
func (a *Attempt) retryAfter(ctx context.Context, err error, worker Worker, run func(context.Context, *Attempt) error) error {
	deadline := time.Now().Add(conflictWait)
	for attempts := 1; ; attempts++ {
		last, is := errors.AsType[*conflictError](err)
		if !is {
			return err
		}
		if attempts == maxAttempts || time.Now().After(deadline) {
			return failure(errTooManyConflicts, noRowChanged, false)
		}
		a.memory.release()
		next := &Attempt{service: a.service, memory: a.memory, now: a.now}
		err = next.runLocked(ctx, last.table, worker, run)
	}
}

// runLocked locks the table that a conflict has named, or its successor, and runs the statement.
func (a *Attempt) runLocked(ctx context.Context, former *tablecatalog.Table, worker Worker, run func(context.Context, *Attempt) error) error {
	t, err := a.service.successor(former)
	if isMissing(err) { // the attempt finds the table that has its name, if there is one
		return run(ctx, a)
	}
	if err != nil {
		return failure(err, noRowChanged, false)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	a.lock = a.service.newLoad(ctx, t)
	defer a.lock.close()
	defer worker.Release()
	defer a.memory.releaseKept()
	err = a.lock.followTarget(func() error {
		worker.Release() // a try for an earlier table may have left both
		a.memory.release()
		return a.acquire(ctx, worker)
	})
	if err != nil {
		return failure(err, noRowChanged, false)
	}
	t = a.lock.target
	a.memory.lockedTable = t
	if t.Keyed() {
		a.lock.giveUp = time.AfterFunc(maxLockedTime, func() { cancel(errTooManyConflicts) })
	}
	err = run(ctx, a)
	if err != nil && !MayHaveChanged(err) && errors.Is(context.Cause(ctx), errTooManyConflicts) {
		return failure(errTooManyConflicts, noRowChanged, false)
	}
	return err
}

// acquire takes the worker, the memory that the earlier attempts have needed, and last the lock.
//
// It waits long for the worker or the lock only while it holds neither. With its turn at the lock, it would keep the table's writers
// waiting behind slow queries. With a worker, it would keep queries waiting behind a slow writer. Its patience with a worker grows,
// so that it cannot starve where both are always busy.
func (a *Attempt) acquire(ctx context.Context, worker Worker) error {
	for patience := holdingWait; ; patience *= 2 {
		if _, err := a.lock.awaitLock(); err != nil {
			return err
		}
		isLate, err := tryFor(ctx, holdingWait, worker.Acquire)
		if isLate {
			a.lock.leaveTurn()
			err = worker.Acquire(ctx)
		}
		if err != nil {
			return err
		}
		isLate, err = tryFor(ctx, patience, func(waiting context.Context) error {
			_, err := a.lock.awaitLockUntil(waiting)
			return err
		})
		if err == nil {
			err = a.memory.cover(ctx, a.memory.peak)
		}
		if err == nil {
			isLate, err = tryFor(ctx, patience, a.lock.lockUntil)
		}
		if !isLate {
			return err
		}
		worker.Release()
		a.memory.release()
	}
}

// tryFor calls wait with a time limit, and reports whether that has ended it.
func tryFor(ctx context.Context, limit time.Duration, wait func(context.Context) error) (isLate bool, _ error) {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := wait(limited)
	return err != nil && limited.Err() != nil && ctx.Err() == nil, err
}
