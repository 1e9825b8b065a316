package rebuild

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

const (
	// The disk is short while less than marginReserves times its reserve is free beyond that. Writers to topics may use this margin
	// until the next diskPoll.
	marginReserves = 3
	diskPoll       = time.Second
	// freeingTime bounds the wait of a writer for deletions.
	freeingTime = 20 * time.Second
	// maxWALBytes of a copy are on the disk twice, until they are uploaded.
	maxWALBytes = 256 << 20
)

// Disk is the one that holds both the object store and the node's logs.
type Disk struct {
	// ReserveBytes are not given to writers.
	ReserveBytes int64
	// Check fails unless the reserve would stay free after some more bytes.
	Check func(bytes int64) error
	// EraseGarbage deletes the objects of dropped tables without their grace period.
	EraseGarbage func(context.Context) error
}

// NoSpace begins the reason of a statement's rebuild that has stopped because its copy does not fit.
const NoSpace = "there is no space for a copy of the table"

func stopForSpace(cause error) *StopError {
	return &StopError{Reason: NoSpace + ": " + tableservice.Message(cause)}
}

// checkSpace stops a statement whose copy would not fit, before that takes the space of other writers.
func (a *attempt) checkSpace(ctx context.Context) error {
	if a.o.Disk == nil || a.record.Statement == "" || a.record.Shape.Where != "" || a.number > 1 { // TRUNCATE has the condition
		return nil
	}
	copied := slices.DeleteFunc(slices.Collect(bucketsOf(a.old)), func(b bucket) bool { return a.isMoved(b.partition) })
	bytes, err := a.service.estimateBytes(ctx, a.old, slices.Values(copied))
	if err != nil {
		return err
	}
	if changes := a.record.Changes; changes != nil && changes.RemovedRows > 0 && a.o.Disk.Check(2*bytes) != nil {
		rows, err := a.countRowsIn(ctx, copied)
		if err != nil {
			return err
		}
		kept := max(rows-changes.RemovedRows, 0) + changes.AddedRows
		bytes = int64(float64(bytes) * float64(kept) / float64(max(rows, 1)))
	}
	bytes += min(bytes, maxWALBytes)
	a.service.freeSpaceIfShort(ctx, bytes)
	if err := a.o.Disk.Check(bytes); err != nil && bytes > 0 {
		return stopForSpace(err)
	}
	return nil
}

// countRowsIn counts the rows in some buckets of a log.
func (a *attempt) countRowsIn(ctx context.Context, buckets []bucket) (rows int64, _ error) {
	if a.copied == nil {
		return a.service.countRows(ctx, a.old)
	}
	for _, b := range buckets {
		state, err := a.o.Tables.Buckets.BucketState(ctx, tableservice.WireBucket(b.id))
		if err != nil && !a.service.isGone(ctx, b, err) {
			return 0, err
		}
		rows += state.HighWatermark - state.LogStart
	}
	return rows, nil
}

// stopIfDiskIsFull turns a lack of space into a [*StopError] if a statement waits for the rebuild. Any other waits for space.
func (a *attempt) stopIfDiskIsFull(err error) error {
	isFull := tableservice.KindOf(err) == tableservice.Exhausted && !errors.Is(err, stream.ErrOverCapacity)
	if isFull && a.o.Disk != nil && a.record.Statement != "" {
		return stopForSpace(err)
	}
	return err
}

// watchesDiskUntil returns when the copies that a swap has discarded are gone without help. Only the latest old table's worker watches.
func (s *Service) watchesDiskUntil(r *record, old *tablecatalog.Table) time.Time {
	if s.o.Disk == nil || !r.isRoutine() || old.Lifecycle.IsDiscarded {
		return time.Time{}
	}
	swapped := time.UnixMilli(r.ExpiresMs - r.KeepOldMs)
	return swapped.Add(2*minKeepOld + 2*s.o.Grace)
}

// noteGarbage follows each step of a rebuild that discards or drops a table.
func (s *Service) noteGarbage(r *record) {
	if r.isRoutine() {
		s.hasGarbage.Store(true)
	}
}

// freeSpaceIfShort calls [Service.freeSpace] if some more bytes would leave the disk short.
func (s *Service) freeSpaceIfShort(ctx context.Context, bytes int64) {
	if s.o.Disk.Check(bytes+marginReserves*s.o.Disk.ReserveBytes) != nil {
		s.freeSpace(ctx)
	}
}

// freeSpace drops the discarded tables, whoever reads them, and deletes their objects at once. It reports whether there were any.
func (s *Service) freeSpace(ctx context.Context) bool {
	if s.o.Disk == nil {
		return false
	}
	if !s.freeing.TryLock() { // what the other caller frees serves this one too
		s.freeing.Lock()
		defer s.freeing.Unlock()
		return true
	}
	defer s.freeing.Unlock()
	if !s.hasGarbage.Swap(false) { // also if what follows fails, or each refused writer would wait again
		return false
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), freeingTime)
	defer cancel()
	err := s.dropDiscarded(ctx)
	if err := errors.Join(err, s.o.Disk.EraseGarbage(ctx)); err != nil {
		s.o.Log.Warn("the disk is short, and the copies that statements have left were not all deleted", "error", err)
	}
	return true
}

// dropDiscarded begins with the oldest, which may read the streams of later ones.
func (s *Service) dropDiscarded(ctx context.Context) error {
	view := s.o.Meta.View()
	for _, id := range slices.Sorted(maps.Keys(tablecatalog.WithChangedKey(meta.Empty(), view, recordPrefix))) {
		old, err := s.o.Catalog.ByID(id)
		if err != nil || !old.Lifecycle.IsDiscarded {
			continue
		}
		r, err := loadRecord(s.o.Meta.View(), id)
		if err == nil && !s.mustKeep(r, old) {
			err = s.dropOld(ctx, r, old)
		}
		if err != nil && !isNotFound(err) && !errors.Is(err, meta.ConfigConflict) { // by which it expires now
			return err
		}
	}
	return nil
}
