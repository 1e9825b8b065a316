package rebuild

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Of the old tables that statements leave, only the latest is kept for users. The next statement discards it. It then stays for a
// short time, for queries that were planned on it and for writers that have lost its answer to a batch.
const (
	// maxDiscarded is how many stay for anyone. As many again stay because they have the last batches of a writer.
	maxDiscarded = 16
	// maxNotedWriters keeps a record small.
	maxNotedWriters = 1000
	// discardedPoll is how often a discarded table that is still needed is looked at again.
	discardedPoll = 5 * time.Second
)

// isRoutine reports whether such rebuilds can follow each other without end: those of statements, and of the views that follow them.
func (r *record) isRoutine() bool { return r.Statement != "" || r.Refill.isOfView() }

func (r *record) noteWriters(writers map[int64]bool) {
	if r.isRoutine() {
		ids := slices.Sorted(maps.Keys(writers))
		r.Writers = ids[max(len(ids)-maxNotedWriters, 0):]
	}
}

// keepDiscarded is the longest that a discarded table stays for those who have not begun to read it.
func (s *Service) keepDiscarded() time.Duration {
	return min(cmp.Or(s.o.Grace, minKeepOld), minKeepOld)
}

// discardEarlierCopies adds to the swap of a routine rebuild that the old tables of earlier ones are discarded, and that those beyond
// the limits expire. writers have written to old. A writer that has reached a table has no open question to an earlier one.
func (a *attempt) discardEarlierCopies(old *tablecatalog.Table, writers map[int64]bool, swap *tablecatalog.Change) {
	view := a.o.Meta.View()
	if !a.record.isRoutine() || view.Level() < meta.LevelRelease0120 {
		return
	}
	now := a.o.Now()
	laterWriters := maps.Clone(writers)
	var forAnyone, forWriters int
	for _, p := range slices.Backward(old.Lifecycle.Predecessors) {
		earlier, err := loadRecord(view, meta.TableID(p.ID))
		if err != nil || !earlier.isRoutine() || earlier.State != protocol.RebuildDone {
			continue
		}
		t, err := a.o.Catalog.AsOf(view, earlier.Table)
		if err != nil { // it has been dropped
			continue
		}
		hasLastBatches := slices.ContainsFunc(earlier.Writers, func(id int64) bool { return !laterWriters[id] })
		for _, id := range earlier.Writers {
			laterWriters[id] = true
		}
		expiry := now.Add(a.service.keepDiscarded())
		switch {
		case forAnyone < maxDiscarded:
			forAnyone++
		case hasLastBatches && forWriters < maxDiscarded:
			forWriters++
		default:
			expiry = now
		}
		if expiry.UnixMilli() < earlier.ExpiresMs {
			addKeys(swap, earlier.edited(func(r *record) { r.ExpiresMs = expiry.UnixMilli() }))
		}
		if !t.Lifecycle.IsDiscarded {
			lifecycle := t.Lifecycle
			lifecycle.IsDiscarded = true
			swap.Set(t, t.Name, lifecycle)
		}
	}
}

// expire drops the retired table when its time is up. After a statement, it meanwhile watches the disk.
func (w *worker) expire(ctx context.Context, old *tablecatalog.Table) error {
	s := w.service
	watchedUntil := s.watchesDiskUntil(w.record, old)
	if w.o.Now().Before(watchedUntil) {
		s.noteGarbage(w.record) // after a restart, nothing else tells
	}
	for {
		left := time.UnixMilli(w.record.ExpiresMs).Sub(w.o.Now())
		if left <= 0 && (s.mustKeep(w.record, old) || s.awaitsReaders(ctx, old, -left)) {
			left = time.Minute
			if old.Lifecycle.IsDiscarded {
				left = discardedPoll
			}
		}
		if left <= 0 {
			defer s.noteGarbage(w.record)
			return s.dropOld(ctx, w.record, old)
		}
		if w.o.Now().Before(watchedUntil) {
			s.freeSpaceIfShort(ctx, 0)
			left = min(left, diskPoll)
		}
		if !w.job.Wait(ctx, min(left, time.Minute), nil) { // the clock may jump
			return nil
		}
	}
}

func (s *Service) dropOld(ctx context.Context, r *record, old *tablecatalog.Table) error {
	if !old.Lifecycle.IsDiscarded {
		s.o.Log.Info("dropping the table that a rebuild has replaced", "table", old.Name)
	}
	change := r.expect()
	change.Drop(old)
	return s.o.Commit(ctx, change)
}

// mustKeep reports whether a retired table stays although its time is up. A reader can go on only through a changelog or a [Copy].
func (s *Service) mustKeep(r *record, old *tablecatalog.Table) bool {
	if !old.Lifecycle.IsDiscarded && s.o.MayExpire != nil && !s.o.MayExpire() { // a statement discards, and not the clock
		return true
	}
	if s.hasRowsOfEarlier(old) {
		return true
	}
	isContinued := old.Keyed() || r.Copy != nil
	return isContinued && s.o.IsHeld != nil && s.o.IsHeld(old.ID)
}

// awaitsReaders reports whether a discarded table stays, some time after its expiry, because a query is reading it. A node that does not
// answer has none.
func (s *Service) awaitsReaders(ctx context.Context, old *tablecatalog.Table, overdue time.Duration) bool {
	if !old.Lifecycle.IsDiscarded || overdue >= minKeepOld {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, discardedPoll)
	defer cancel()
	var isRead atomic.Bool
	var calls sync.WaitGroup
	for _, node := range s.o.Tables.Nodes.OtherNodes() {
		calls.Go(func() {
			var isReading bool
			err := s.o.Tables.Nodes.CallNode(ctx, node, flightrpc.ActionIsReading, flightrpc.OnTableID{Table: uint64(old.ID)}, &isReading)
			if err == nil && isReading {
				isRead.Store(true)
			}
		})
	}
	calls.Wait()
	return isRead.Load() || s.o.Tables.Scans.IsReading(old.ID)
}

// IsReading tells another node whether a query on this one is reading a retired table.
func (s *Service) IsReading(ctx context.Context, body flightrpc.OnTableID) (bool, error) {
	if err := auth.Authorize(ctx, auth.ClusterAction, auth.Cluster()); err != nil {
		return false, err
	}
	return s.o.Tables.Scans.IsReading(meta.TableID(body.Table)), nil
}
