package rebuild

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// maxRestarts is how often a rebuild begins again with an empty table before it gives up.
const maxRestarts = 3

// worker acts on one version of a record.
type worker struct {
	service *Service
	o       *Options // the service's
	record  *record  // never changed, except that its condition is loaded
	job     *supervisor.Job
	log     *slog.Logger
	// pauses counts those that did not end in the swap.
	pauses      int
	retractions retractions
}

// Run returns nil once it has nothing left to do, or has stored the record's next version.
func (w *worker) Run(ctx context.Context) error {
	old, err := w.o.Catalog.ByID(w.record.Table)
	if err != nil && !isNotFound(err) {
		return err
	}
	if old != nil && w.record.isRunning() {
		return w.rebuild(ctx, old)
	}
	if err := w.removePositions(ctx); err != nil {
		return err
	}
	if err := w.service.deleteCondition(ctx, w.record); err != nil {
		return err
	}
	if err := w.service.deleteUnusedDifferences(ctx, w.record); err != nil {
		return err
	}
	if old != nil {
		if successor := successorOfSetAside(w.o.Meta.View(), old.Table); successor != nil {
			return w.retireSetAside(ctx, old, successor.ID)
		}
	}
	switch {
	case old == nil:
		if err := w.service.Erase(ctx, w.record.Table); err != nil {
			return err
		}
		change := w.record.expect()
		change.Command.Delete = []meta.DeleteKv{{Key: recordKey(w.record.Table)}, {Key: w.record.statusKey()}}
		return w.o.Commit(ctx, change)
	case w.record.isSetAside() && w.record.KeepOldMs != maxKeepOld.Milliseconds():
		return w.o.Commit(ctx, w.record.edited((*record).keepForGood))
	case w.record.isSetAside():
		return nil
	case w.record.State == protocol.RebuildDone:
		return w.expire(ctx, old)
	}
	return nil
}

func (w *worker) removePositions(ctx context.Context) error {
	positions := maps.Collect(w.o.Meta.View().List(positionsOf(w.record.Table)))
	return jobrecord.Remove(ctx, w.o.Meta, slices.Sorted(maps.Keys(positions))...)
}

// rebuild makes one attempt, and decides what follows its failure.
func (w *worker) rebuild(ctx context.Context, old *tablecatalog.Table) error {
	if old.Lifecycle.Phase.IsPaused() {
		if err := w.resumeWrites(ctx); err != nil {
			return err
		}
	}
	if stop := w.service.checkStatement(w.o.Meta.View(), w.record); stop != nil { // at once, also if other rebuilds have the memory
		return w.service.stop(ctx, w.record, stop)
	}
	if !w.record.Refill.isOwnedByJob() { // which holds no rows here, and may wait for long
		release, err := w.service.takeSlot(ctx)
		if err != nil {
			return err
		}
		defer release()
	}
	err := w.try(ctx)
	for errors.Is(err, errSchemaChanged) {
		err = w.try(ctx)
	}
	if stop, stops := errors.AsType[*StopError](err); stops && ctx.Err() == nil {
		w.log.Warn("the rebuild has stopped, and left the table as it was", "reason", stop.Reason)
		return w.service.stop(ctx, w.record, stop)
	}
	if errors.Is(err, errRestart) {
		return w.restart(ctx, err)
	}
	return err
}

// resumeWrites ends the pause of the old table, if it has one.
func (w *worker) resumeWrites(ctx context.Context) error {
	if err := w.o.CatchUp(ctx); err != nil {
		return err
	}
	old, err := w.o.Catalog.ByID(w.record.Table)
	if err != nil || !old.Lifecycle.Phase.IsPaused() {
		return err
	}
	change := w.record.expect()
	change.SetPhase(old, tablecatalog.Copying)
	return w.o.Commit(ctx, change)
}

// restart replaces the staged table with an empty one.
func (w *worker) restart(ctx context.Context, cause error) error {
	if w.record.Restarts == maxRestarts {
		return w.service.stop(ctx, w.record, &StopError{Reason: fmt.Sprintf("it began %d times, and then again %v", maxRestarts+1, cause)})
	}
	w.log.Info("the rebuild begins again", "cause", cause)
	old, err := w.o.Catalog.ByID(w.record.Table)
	if err != nil {
		return err
	}
	change := w.record.edited(func(r *record) {
		r.Restarts++
		r.Followed = old.Newest().ID
	})
	if staged := w.service.stagedOf(w.record); staged != nil {
		change.Drop(staged)
	}
	if errors.Is(cause, errOlderRelease) || errors.Is(cause, errLostRows) {
		change.Command.Put = append(change.Command.Put, jobrecord.Put(w.record.statusKey(), status{}))
	}
	if _, err := w.service.stage(change, w.record, old); err != nil {
		return w.service.stop(ctx, w.record, &StopError{Reason: "the table was changed, and now " + tableservice.Message(err)})
	}
	return w.o.Commit(ctx, change)
}

// stagedOf returns nil if the staged table was dropped.
func (s *Service) stagedOf(r *record) *tablecatalog.Table {
	staged, err := s.o.Catalog.Table(r.stagedName())
	if err != nil || staged.Lifecycle.Phase != tablecatalog.Staged {
		return nil
	}
	return staged
}

// stop ends a running rebuild: in one step it drops the staged table and lets writes go on.
func (s *Service) stop(ctx context.Context, r *record, cause *StopError) error {
	old, err := s.o.Catalog.ByID(r.Table)
	if err != nil {
		return err
	}
	hasFindings := len(cause.Findings) > 0
	if hasFindings {
		if err := s.putObject(ctx, r, findingsObject, cause.Findings); err != nil {
			return err
		}
	}
	change := r.edited(func(r *record) {
		r.State = protocol.RebuildStopped
		r.Reason = shorten(cause.Reason)
		r.HasFindings = hasFindings
	})
	change.SetPhase(old, tablecatalog.Ordinary)
	if staged := s.stagedOf(r); staged != nil {
		change.Drop(staged)
	}
	defer s.noteGarbage(r)
	return s.o.Commit(ctx, change)
}
