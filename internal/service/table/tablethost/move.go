package tablethost

import (
	"context"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// The swap of a statement moves closed streams to the new table; see [meta.MovePartitions].

// errStaysClosed is no [logtablet.ErrSealed], which would tell a writer that the bucket lacks its batch.
var errStaysClosed = flightrpc.WithReasons(fmt.Errorf("%w: writes wait until a rebuild has swapped its table", ErrUnavailable),
	flightrpc.Reason{Code: flightrpc.ReasonSealed})

// CloseSealed closes a bucket of a sealed log that this node leads, once its holders have released it. After a success, the metadata
// has all its rows and the snapshot of its writers. Callers do not open it again while its table is sealed.
func (h *Host) CloseSealed(ctx context.Context, id meta.BucketID) error {
	if s := h.slots.beginClosing(id); s != nil {
		select {
		case <-s.done:
		case <-ctx.Done():
			h.slots.abandonClosing(s)
			return ctx.Err()
		}
	}
	if _, _, isIdle := h.Idle(id); !isIdle {
		return fmt.Errorf("%w: %s was not closed cleanly", ErrUnavailable, id)
	}
	return nil
}

// beginClosing returns nil if a bucket has no slot.
func (st *slotTable) beginClosing(id meta.BucketID) *slot {
	st.mu.Lock()
	defer st.mu.Unlock()
	s := st.byID[id]
	if s != nil {
		s.isClosing = true
		signal(s.hurry)
	}
	return s
}

func (st *slotTable) abandonClosing(s *slot) {
	st.mu.Lock()
	defer st.mu.Unlock()
	s.isClosing = false
	st.wakeAwaiting(s.id)
}

// staysClosed keeps the retries of writers from opening a bucket whose stream a swap may be about to move. The rebuild itself needs
// no open bucket where the metadata describes its end.
func (ss *storedState) staysClosed(view *meta.State, id meta.BucketID) bool {
	t, err := ss.o.Catalog.ByID(id.Table)
	if err != nil || t.Lifecycle.Phase != tablecatalog.Sealed || !t.MayMovePartitions() {
		return false
	}
	b, _ := view.Bucket(id)
	s, _ := view.Stream(b.Stream)
	_, isKnown := logtablet.StoredFinal(tablecatalog.Snapshots{Log: ss.o.Meta}, id.WriterSnapshotKey(), s.End)
	return !s.Opened && isKnown
}

// moved returns nil unless a bucket's stream was moved.
func (op *opener) moved(id meta.BucketID) *logtablet.Moved {
	moved, isMoved := op.o.Meta.View().Moved(id)
	if !isMoved {
		return nil
	}
	return &logtablet.Moved{Stream: moved.Stream, Start: func() int64 { return op.o.Meta.View().LogStart(id) }}
}

// servesOldTable reports whether an old table may still read a bucket's stream. It would not find those rows in the bucket's lake.
func (rt *retainer) servesOldTable(id meta.BucketID) bool {
	view := rt.o.Meta.View()
	if view.InheritedEnd(id) == 0 {
		return false
	}
	t, err := rt.o.Catalog.ByID(id.Table)
	if err != nil || t.Lifecycle.Phase == tablecatalog.Retired { // which no longer names its predecessors
		return true
	}
	for _, p := range t.Lifecycle.Predecessors {
		if _, exists := view.TableByID(meta.TableID(p.ID)); exists {
			return true
		}
	}
	return false
}

// keepsMovedRows reports whether a bucket has rows in a stream that was moved. If that stream is gone, they count until they expire.
func (ss *storedState) keepsMovedRows(view *meta.State, id meta.BucketID, end int64) bool {
	moved, isMoved := view.Moved(id)
	if !isMoved {
		return false
	}
	if _, exists := view.Stream(moved.Stream); exists {
		return view.LogStart(id) < end
	}
	t, err := ss.o.Catalog.ByID(id.Table)
	if err != nil {
		return true
	}
	summary, _ := logtablet.StoredSummary(tablecatalog.Snapshots{Log: ss.o.Meta}, id.WriterSnapshotKey(), moved.Start, end)
	retention := logtablet.Retention{Age: time.Duration(t.Options.RetentionMs) * time.Millisecond}
	return !retention.HasExpired(summary.MaxTimestamp, ss.o.Now())
}
