package tableservice

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A write to a table, unlike one to a bucket, cannot be repeated once some of its buckets have refused it. So before a rebuild seals
// a table, it lets those that have begun end, and the next ones wait.

const drainPoll = 2 * time.Millisecond

var errPaused = errors.New("writes are paused")

// addActive changes the number of a table's writes that have begun and are not durable yet, and returns it.
func (s *Writes) addActive(id meta.TableID, n int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.active[id] += n
	count := s.active[id]
	if count == 0 {
		delete(s.active, id)
	}
	return count
}

// tryBeginWrite counts the write before it looks at the table, so a drain that has seen the pause sees the write, or the write the pause.
func (s *Writes) tryBeginWrite(id meta.TableID) error {
	s.addActive(id, 1)
	t, err := s.catalog.ByID(id)
	switch {
	case err != nil:
	case t.Lifecycle.Phase.IsPaused():
		err = errPaused
	case t.Lifecycle.Phase == tablecatalog.Retired:
		err = errReplaced(t)
	default:
		return nil
	}
	s.addActive(id, -1)
	return err
}

// BeginWrite waits while a rebuild has paused the writes to a table. The next pause waits for the call of end.
func (s *Writes) BeginWrite(ctx context.Context, id meta.TableID) (end func(), err error) {
	for {
		err := s.tryBeginWrite(id)
		if err == nil {
			return func() { s.addActive(id, -1) }, nil
		}
		if !errors.Is(err, errPaused) {
			return nil, err
		}
		if err := s.AwaitUnpaused(ctx, id); err != nil {
			return nil, err
		}
	}
}

// AwaitUnpaused returns once no rebuild has paused the writes to a table. It may have been replaced by then.
func (s *Writes) AwaitUnpaused(ctx context.Context, id meta.TableID) error {
	timeout := time.After(CallTimeout)
	for {
		changed := s.meta.Changes()
		t, err := s.catalog.ByID(id)
		if err != nil || !t.Lifecycle.Phase.IsPaused() {
			return err
		}
		select {
		case <-changed:
		case <-timeout:
			return errSealed(t)
		case <-s.nodes.life.Done():
			return ErrShutdown
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// DrainWrites returns once the writes that this node began before it learned of a table's pause have ended, and the loads that any
// node committed before the pause. It checks no rights.
func (s *Writes) DrainWrites(ctx context.Context, id meta.TableID) error {
	for s.addActive(id, 0) > 0 {
		if err := backoff.Sleep(ctx, drainPoll); err != nil {
			return err
		}
	}
	return s.access.AwaitLoads(ctx, id)
}

// errSealed explains why a bucket of a table has refused a batch.
func errSealed(t *tablecatalog.Table) error {
	if t.Lifecycle.Phase == tablecatalog.Retired {
		return errReplaced(t)
	}
	err := Errorf(Unavailable, "writes to table %q wait until its rebuild has swapped it, or until it is dropped", t.Name)
	return flightrpc.WithReasons(err, flightrpc.Reason{Code: flightrpc.ReasonSealed})
}

func errReplaced(t *tablecatalog.Table) error {
	return Errorf(Precondition, "%stable %q was rebuilt, and its offsets begin again; its earlier rows are the read-only table %q",
		protocol.TableReplaced, t.Lifecycle.Owner, t.Name)
}

// checkNotRebuilding refuses an action that removes rows without a trace in the log, so that the new table would keep them.
func checkNotRebuilding(t *tablecatalog.Table) error {
	if t.Lifecycle.Phase.IsRebuilding() || t.Lifecycle.Phase == tablecatalog.Staged {
		return Errorf(Precondition, "table %q is being rebuilt; wait for that, or end it with 'tidemark table rebuild %[1]s --cancel'",
			cmp.Or(t.Lifecycle.Owner, t.Name))
	}
	return nil
}

// begin admits the next batch of a write to a table. It waits for the end of a pause, and moves on to the table's successor.
func (w *Writer) begin(ctx context.Context, batch Input) error {
	for {
		err := w.writes.tryBeginWrite(w.table.ID)
		if err == nil {
			w.active.Add(1)
			w.unqueued++
			return nil
		}
		if err := w.Flush(); err != nil {
			return err
		}
		if !errors.Is(err, errPaused) {
			err = w.moveToSuccessor(ctx, err)
		} else {
			if batch.Release != nil { // the rebuild needs that memory for its last rows
				batch.Release()
			}
			err = w.writes.AwaitUnpaused(ctx, w.table.ID)
		}
		if err != nil {
			return err
		}
	}
}

// endWhenDurable queues the end of the batches that were begun, unless some of their rows are still gathered.
func (w *Writer) endWhenDurable() error {
	if w.unqueued == 0 || len(w.gathered.parts) > 0 {
		return nil
	}
	id, n := w.table.ID, w.unqueued
	w.unqueued = 0
	return w.acks.add(func() error {
		w.active.Add(-n)
		w.writes.addActive(id, -int(n))
		return nil
	})
}

// moveToSuccessor binds a flushed writer to the table that has replaced its own. If there is none, it returns cause.
func (w *Writer) moveToSuccessor(ctx context.Context, cause error) error {
	name, _ := NameOf(w.command.Path) // OpenWriter has checked it
	successor, err := w.writes.access.table(ctx, w.command.Op, name)
	if err != nil || w.command.SchemaID != nil || w.options.Table != 0 {
		return cause
	}
	renames, follows := successor.Lineage().RenamesSince(w.table.Identity())
	if !follows {
		return cause
	}
	if err := w.closeSinks(); err != nil {
		return err
	}
	w.table = successor
	w.router = routing.New(successor.Options)
	w.moved = true
	return w.matchColumns(ctx, renames.Schema(w.binding.input))
}

// checkNotStaged refuses the rows of a client for a table that only its rebuild may fill.
func (w *Writer) checkNotStaged(ctx context.Context) error {
	if w.table.Lifecycle.Phase != tablecatalog.Staged {
		return nil
	}
	w.writes.access.catchUp(ctx) // the client may know of the swap before this node does
	t, err := w.writes.catalog.ByID(w.table.ID)
	if err != nil {
		return err
	}
	w.table = t
	if t.Lifecycle.Phase == tablecatalog.Staged {
		return Errorf(Precondition, "table %q is filled by a rebuild; write to %q", t.Name, t.Lifecycle.Owner)
	}
	return nil
}
