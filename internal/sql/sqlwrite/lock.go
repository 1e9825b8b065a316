package sqlwrite

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// conflictWait is how long a statement waits for the locks of others, and begins again after conflicts.
const conflictWait = 10 * time.Minute

// conflictError says that a statement has stored nothing, because a table or its rows have changed since it read them.
type conflictError struct {
	table *tablecatalog.Table
	err   error
}

func (e *conflictError) Error() string { return e.err.Error() }

func (e *conflictError) Unwrap() error { return e.err }

// conflict has a kind whose reason also reaches the Python package, which then runs its statement again.
func conflict(t *tablecatalog.Table) error {
	err := tableservice.Errorf(tableservice.Precondition, "table %q was changed while the statement ran; run it again", t.Name)
	return &conflictError{table: t, err: flightrpc.WithReasons(err, flightrpc.Reason{Code: flightrpc.ReasonConflict})}
}

func isConflict(err error) bool {
	_, is := errors.AsType[*conflictError](err)
	return is
}

var errTooManyConflicts = codedError{code: serializationFailure, err: tableservice.Errorf(tableservice.Aborted,
	"other writes to the table have kept the statement from committing; run it again, or change fewer rows at once")}

// successor returns a table as it is now or, if it was replaced, the one that has its name.
func (s *Service) successor(former *tablecatalog.Table) (*tablecatalog.Table, error) {
	t, err := s.o.Catalog.ByID(former.ID)
	if isMissing(err) { // an old table may be dropped at once
		if next, _ := s.o.Catalog.Table(former.Name); next != nil && next.Lineage().HasReplaced(former.Identity()) {
			return next, nil
		}
	}
	if err != nil || t.Lifecycle.Phase != tablecatalog.Retired {
		return t, err
	}
	return s.o.Catalog.Table(t.Lifecycle.Owner)
}

// conflictIfReplaced returns err, unless that says of a replaced table that it is missing.
func (s *Service) conflictIfReplaced(t *tablecatalog.Table, err error) error {
	if !isMissing(err) || MayHaveChanged(err) {
		return err
	}
	if next, _ := s.successor(t); next == nil || next.ID == t.ID {
		return err
	}
	return conflict(t)
}

// lock returns once the load holds the lock of its target.
func (l *load) lock() error { return l.lockUntil(l.ctx) }

// lockUntil is [load.lock] that waits for other holders only until waiting ends.
func (l *load) lockUntil(waiting context.Context) error {
	s := l.service
	for {
		t, err := l.awaitLockUntil(waiting)
		if err != nil {
			return err
		}
		record, err := l.record()
		if err != nil || record.Locked != 0 {
			return err
		}
		record.NodeEpoch = s.o.NodeEpoch() // the metadata may already have the epoch of a process that has replaced this one
		change := &tablecatalog.Change{}
		change.Expect(t)
		change.Lock(&record, t.ID)
		change.PutLoad(record)
		err = s.commit(l.ctx, change)
		if err == nil {
			l.hasRecord = true
		}
		if !errors.Is(err, meta.ConfigConflict) {
			return err
		}
	}
}

// awaitLock returns the target once it is not paused, and no other load holds its lock.
func (l *load) awaitLock() (*tablecatalog.Table, error) { return l.awaitLockUntil(l.ctx) }

func (l *load) awaitLockUntil(waiting context.Context) (*tablecatalog.Table, error) {
	s := l.service
	ctx, cancel := context.WithTimeoutCause(waiting, conflictWait, errTooManyConflicts)
	defer cancel()
	ctx, stop := s.o.Tables.Nodes.UntilStopped(ctx)
	defer stop()
	if l.endTurn == nil {
		end, err := s.turns.take(ctx, l.target.Name)
		if err != nil {
			return nil, err
		}
		l.endTurn = end
	}
	for {
		changed := s.o.Meta.Changes()
		holder := tablecatalog.LockHolder(s.o.Meta.View(), l.target.ID)
		if holder == l.name {
			return s.unlessPaused(l.target)
		}
		t, err := s.unpaused(ctx, l.target)
		if err != nil || holder == "" {
			return t, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// unlessPaused is for the holder of a lock, which must not wait for a rebuild: that waits for the writers who wait for the lock.
func (s *Service) unlessPaused(t *tablecatalog.Table) (*tablecatalog.Table, error) {
	now, err := s.o.Catalog.ByID(t.ID)
	if err == nil && (now.Lifecycle.Phase.IsPaused() || now.Lifecycle.Phase == tablecatalog.Retired) {
		return nil, conflict(t)
	}
	return now, err
}

// unlock frees the lock of a load that is not committed, and keeps its rows.
func (l *load) unlock() error {
	defer l.leaveTurn()
	record, err := l.record()
	if err != nil || record.Locked == 0 {
		return err
	}
	change := &tablecatalog.Change{}
	change.Unlock(&record)
	change.PutLoad(record)
	return l.service.commit(l.ctx, change)
}

func (l *load) leaveTurn() {
	if l.endTurn != nil {
		l.endTurn()
		l.endTurn = nil
	}
}

// turns lets one statement of a node at a time ask for a table's lock, in the order of their arrival. All others would only make
// commands that the metadata refuses. The zero value is ready for concurrent use.
type turns struct {
	mu     sync.Mutex
	queues map[string]*queue
}

type queue struct {
	turn    *semaphore.Weighted
	members int
}

// take returns the function that ends the turn.
func (t *turns) take(ctx context.Context, table string) (end func(), _ error) {
	q := t.count(table, 1)
	if q.turn.Acquire(ctx, 1) != nil {
		t.count(table, -1)
		return nil, context.Cause(ctx)
	}
	return func() {
		q.turn.Release(1)
		t.count(table, -1)
	}, nil
}

// count changes the number of statements in a table's queue, which exists only while it has any.
func (t *turns) count(table string, members int) *queue {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.queues == nil {
		t.queues = map[string]*queue{}
	}
	q := t.queues[table]
	if q == nil {
		q = &queue{turn: semaphore.NewWeighted(1)}
		t.queues[table] = q
	}
	q.members += members
	if q.members == 0 {
		delete(t.queues, table)
	}
	return q
}
