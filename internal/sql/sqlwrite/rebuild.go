package sqlwrite

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

const diskFull = "53100"

// authorizeRebuild asks for the rights of a rebuild. A statement needs them also if it finds nothing to change.
func (s *Service) authorizeRebuild(ctx context.Context, t *tablecatalog.Table) error {
	if err := s.authorize(ctx, t.Name, auth.Write, auth.Read, auth.Alter); err != nil {
		return err
	}
	return s.checkWritable(t)
}

// rebuild replaces the load's target, and then closes the load. After an error the table stays as it was, unless [MayHaveChanged]
// holds for it. If another rebuild runs, it waits for that and then fails with a conflict. command names the statement in a warning.
func (l *load) rebuild(command string, st rebuild.Statement) error {
	s := l.service
	st.Load = l.name
	err := s.o.Rebuilds.RunStatement(l.ctx, st)
	l.close()
	stop, hasStopped := errors.AsType[*rebuild.StopError](err)
	switch {
	case errors.Is(err, rebuild.ErrUnknownOutcome):
		return failure(err, fmt.Sprintf("The statement has made its whole change or none; see 'tidemark table rebuild %s --status'", st.Table.Name), true)
	case hasStopped:
		return whyStopped(stop)
	case errors.Is(err, meta.ConfigConflict):
		if err := s.awaitNoRebuild(l.ctx, st.Table); err != nil {
			return err
		}
		return conflict(st.Table)
	case err == nil && st.Table.Options.Lake:
		warning.Add(l.ctx, "%s has rebuilt table %q, so its lake's history has ended: engines no longer find the earlier snapshots", command, st.Table.Name)
	}
	return err
}

func whyStopped(stop *rebuild.StopError) error {
	var example string
	if len(stop.Findings) > 0 {
		example = ": " + stop.Findings[0]
	}
	switch {
	case strings.Contains(stop.Reason, rebuild.MergeFault):
		return invalidAs(uniqueViolation, "rows have the same key%s", example)
	case strings.HasPrefix(stop.Reason, rebuild.NoSpace):
		return codedError{code: diskFull, err: tableservice.Errorf(tableservice.Exhausted, "%s", stop.Reason)}
	}
	return tableservice.Errorf(tableservice.Aborted, "the rebuild has stopped: %s%s", stop.Reason, example)
}

// awaitNoRebuild returns once a table is not being rebuilt, or has been replaced.
func (s *Service) awaitNoRebuild(ctx context.Context, t *tablecatalog.Table) error {
	ctx, cancel := context.WithTimeoutCause(ctx, conflictWait, errTooManyConflicts)
	defer cancel()
	ctx, stop := s.o.Tables.Nodes.UntilStopped(ctx)
	defer stop()
	for {
		changed := s.o.Meta.Changes()
		now, err := s.o.Catalog.ByID(t.ID)
		if err != nil || !now.Lifecycle.Phase.IsRebuilding() {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// afterOthers calls run once the earlier statements on a table have ended, with a load whose target is the table as it is then. It
// repeats that after a conflict. unchanged ends an error that has left the table as it was.
func (s *Service) afterOthers(ctx context.Context, t *tablecatalog.Table, unchanged string, run func(*load) error) error {
	err := conflict(t)
	for deadline := time.Now().Add(conflictWait); isConflict(err); {
		if time.Now().After(deadline) {
			return failure(errTooManyConflicts, unchanged, false)
		}
		l := s.newLoad(ctx, t)
		if err = l.lockLatest(); err == nil {
			err = s.conflictIfReplaced(l.target, run(l))
		}
		l.close()
		t = l.target
	}
	if err != nil && !MayHaveChanged(err) {
		return failure(err, unchanged, false)
	}
	return err
}

// lockLatest locks the load's target, or its successor. It frees the lock of a primary-key table again: that table's writers wait for
// the lock, and the swap would wait for them.
func (l *load) lockLatest() error {
	if err := l.followTarget(l.lock); err != nil || !l.target.Keyed() {
		return err
	}
	return l.unlock()
}

// followTarget calls lock, and again for the successor if the target is replaced before the load has its lock. The load keeps its
// place in the node's queue.
func (l *load) followTarget(lock func() error) error {
	s := l.service
	for {
		t, err := s.successor(l.target)
		if err != nil {
			return err
		}
		l.target = t
		if err := s.conflictIfReplaced(t, lock()); !isConflict(err) || l.hasRecord {
			return err
		}
	}
}

// confirmUnchanged is for a statement that has found nothing to change. An earlier one may have left the table so just before its node
// was lost, and a recovery could still undo that.
func (s *Service) confirmUnchanged(ctx context.Context, t *tablecatalog.Table) error {
	if len(t.Lifecycle.Predecessors) == 0 {
		return nil
	}
	return s.o.Rebuilds.SaveSwap(ctx, t)
}

// endLostSwap drops the load of a statement that no longer waits for its rebuild. Reads wait for that, so a swap that they then show
// must be one that a recovery keeps.
func (s *Service) endLostSwap(ctx context.Context, l tablecatalog.Load) error {
	if err := s.o.SaveCatalog(ctx); err != nil {
		return err
	}
	return s.removeLoad(ctx, l)
}
