package rebuild

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// When a key changed, the captures of release 0.5.0 renamed the table to TABLE__old_ID and created a new one. Such a table is
// retired here as if a rebuild had replaced it, so that a purge reaches it. It does not expire.

const setAsideNote = "a capture of release 0.5.0 set this table aside; it stays until it is dropped, or its successor is dropped or purged"

// isSetAside reports whether a record describes such a table. Every rebuild has a source.
func (r *record) isSetAside() bool { return r.State == protocol.RebuildDone && r.Source == 0 }

// keepForGood uses an expiry that is never reached, which also holds on nodes of release 0.6.0. That release stored one of seven days.
func (r *record) keepForGood() {
	r.KeepOldMs = maxKeepOld.Milliseconds()
	r.ExpiresMs = r.StartedMs + r.KeepOldMs
	r.Notes = []string{setAsideNote}
}

// successorOfSetAside returns the table that has replaced one which was set aside, and nil for any other.
func successorOfSetAside(view *meta.State, t *meta.Table) *meta.Table {
	if t.Kind != meta.PrimaryKeyTable || !strings.Contains(t.Name, "__old_") {
		return nil
	}
	name, hasOwnID := strings.CutSuffix(t.Name, fmt.Sprint("__old_", t.ID))
	successor, exists := view.Table(name)
	if !hasOwnID || !exists || successor.ID < t.ID {
		return nil
	}
	lifecycle, err := tablecatalog.LifecycleOf(view, t)
	if err != nil || lifecycle.Phase != tablecatalog.Ordinary || lifecycle.Renames == 0 {
		return nil
	}
	return successor
}

// retireSetAside stores the record of a finished rebuild for a table that was set aside, in place of any that it has.
func (w *worker) retireSetAside(ctx context.Context, old *tablecatalog.Table, successorID meta.TableID) error {
	successor, err := w.o.Catalog.ByID(successorID)
	if err != nil {
		return err
	}
	nowMs := w.o.Now().UnixMilli()
	change := w.record.edited(func(r *record) {
		*r = record{Table: old.ID, Name: successor.Name, State: protocol.RebuildDone, StartedMs: nowMs}
		r.keepForGood()
	})
	change.Command.Delete = nil // it has no status
	change.Set(old, old.Name, tablecatalog.Lifecycle{Phase: tablecatalog.Retired, Owner: successor.Name, StagedMs: old.Lifecycle.StagedMs})
	lifecycle := successor.Lifecycle
	lifecycle.Predecessors = slices.Insert(slices.Clone(lifecycle.Predecessors), 0, protocol.Predecessor{ID: uint64(old.ID), SwappedMs: nowMs})
	change.Set(successor, successor.Name, lifecycle)
	if err := w.o.Commit(ctx, change); err != nil {
		return err
	}
	w.log.Info("a table that a capture has set aside is now read-only", "table", old.Name)
	return nil
}
