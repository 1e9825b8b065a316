package rebuild

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/meta"
)

// Captures are the jobs that keep tables equal to those of a database. One that needs another shape for a table starts a rebuild,
// and writes to the staged table from then on, so the swap hands nothing over.
type Captures interface {
	PlanChecker
	// Copied reports how far a capture has copied its source into the staged table for a name. Behind is 0 once the copy is complete
	// and durable. The error may be a [*StopError].
	Copied(capture, table string, staged meta.TableID) (RefillProgress, error)
}

// Views are the jobs that keep tables equal to queries. A staged table becomes a view of its own, which goes on after the swap.
type Views interface {
	PlanChecker
	// Refill makes a staged table a view, unless it is one, and reports how far that is. Behind is 0 once it has caught up.
	Refill(ctx context.Context, refill Refill, staged *tablecatalog.Table) (RefillProgress, error)
}

// ConnectViews is [Service.ConnectCaptures] for the views.
func (s *Service) ConnectViews(views Views) { s.views = views }

// ConnectCaptures gives the service the captures, which depend on it in turn. It must be called before any rebuild starts or runs.
func (s *Service) ConnectCaptures(captures Captures) { s.captures = captures }

// isByCapture may be called on nil.
func (r *Refill) isByCapture() bool { return r != nil && r.Capture != "" }

// isByJob reports whether a capture or a view writes to the staged table as it does to any other. It may be called on nil.
func (r *Refill) isByJob() bool { return r.isByCapture() || (r != nil && r.View) }

// Abandon stops the running rebuild that a capture or a view has started for a table. If there is none, it does nothing.
func (s *Service) Abandon(ctx context.Context, table meta.TableID, reason string) error {
	r, err := loadRecord(s.o.Meta.View(), table)
	switch {
	case isNotFound(err):
		return nil
	case err != nil:
		return err
	case !r.Refill.isByJob() || !r.isRunning():
		return nil
	}
	return s.stop(ctx, r, &StopError{Reason: reason})
}

// Staged returns the table that a capture or a view is to fill in place of one with an id, or nil.
func (s *Service) Staged(table meta.TableID) *tablecatalog.Table {
	r, err := loadRecord(s.o.Meta.View(), table)
	if err != nil || !r.Refill.isByJob() || !r.isRunning() {
		return nil
	}
	return s.stagedOf(r)
}

// captureProgress is zero unless a capture is filling the staged table of a rebuild.
func (s *Service) captureProgress(r *record) RefillProgress {
	if !r.Refill.isByCapture() || !r.isRunning() {
		return RefillProgress{}
	}
	staged := s.stagedOf(r)
	if staged == nil {
		return RefillProgress{}
	}
	p, _ := s.captures.Copied(r.Refill.Capture, r.Name, staged.ID) // the worker reports the error
	return p
}

// WasCancelled reports whether a user has ended the latest rebuild of the table with an id.
func (s *Service) WasCancelled(table meta.TableID) bool {
	r, err := loadRecord(s.o.Meta.View(), table)
	return err == nil && r.Reason == Cancelled
}

// jobFiller waits for a capture or a view to fill the staged table.
type jobFiller struct {
	attempt *attempt
	done    atomic.Int64
}

func (f *jobFiller) progress() int64 { return f.done.Load() }

func (f *jobFiller) catchUp(ctx context.Context) error {
	a := f.attempt
	for {
		changed := a.o.Meta.Changes()
		if a.service.stagedOf(a.record) == nil {
			return fmt.Errorf("table %q %w", a.staged.Name, tablecatalog.ErrNotFound)
		}
		p, err := f.measure(ctx)
		if err != nil {
			return err
		}
		f.done.Store(max(f.done.Load(), p.Done))
		a.total.Store(p.Done + p.Behind)
		a.wait(p.Failure)
		if p.Behind == 0 {
			return nil
		}
		if !a.worker.job.Wait(ctx, time.Second, changed) {
			return ctx.Err()
		}
	}
}

func (f *jobFiller) measure(ctx context.Context) (RefillProgress, error) {
	a := f.attempt
	if a.record.Refill.View {
		return a.service.views.Refill(ctx, *a.record.Refill, a.staged)
	}
	return a.service.captures.Copied(a.record.Refill.Capture, a.record.Name, a.staged.ID)
}

// finish only counts the rows, for the record of the rebuild.
func (f *jobFiller) finish(ctx context.Context, _ *sealedTable, _ *tablecatalog.Change) error {
	rows, err := f.attempt.stagedRows(ctx)
	f.done.Store(rows)
	return err
}
