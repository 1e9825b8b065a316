package tablethost

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// A view follows an expiry or a trim by reading the removed rows once more, and taking them out of its result. So the rows of a log with
// such views go in two steps: the start of the extent rises, which hides them from all other readers, and the log is trimmed once
// the views have passed them or their time is up. docs/developing/protocol.md has the invariants.

// removedPoll is how often an open bucket looks whether its views have passed the removed rows.
const removedPoll = 5 * time.Second

// ViewHold is what the views of a table ask of one bucket. The zero value keeps nothing.
type ViewHold struct {
	// From is the first offset whose row is still part of some view.
	From int64
	// Wait is how long removed rows stay for them at least. They never stay for more than three times as long.
	Wait time.Duration
	// NeedsPartition says that a view has yet to note that a primary-key bucket has no rows. Without it, the view would be computed again.
	NeedsPartition bool
}

// KeptRows bounds the removed rows that a bucket stores for views.
type KeptRows struct {
	// From is the first offset that may be stored. The rows below To were removed by SinceMs, in ms since 1970.
	From    int64 `json:"from"`
	To      int64 `json:"to"`
	SinceMs int64 `json:"since_ms"`
}

// KeptFrom returns the first offset that a reader with [flightrpc.Scan.Removed] may still find.
func (e Extent) KeptFrom() int64 {
	if e.Kept.To == 0 {
		return e.Start
	}
	return min(e.Kept.From, e.Start)
}

// StoredFrom returns the offset below which the bucket's rows may be deleted. It is Start unless views need removed rows.
func (e Extent) StoredFrom(hold ViewHold, now time.Time) int64 {
	waited := now.Sub(time.UnixMilli(e.Kept.SinceMs))
	lowest := e.KeptFrom()
	switch {
	case hold.Wait <= 0 || waited >= 2*hold.Wait:
		lowest = e.Start
	case waited >= hold.Wait:
		lowest = max(lowest, e.Kept.To)
	}
	return min(max(hold.From, lowest), e.Start)
}

// startingAt returns the extent without the rows below an offset. The time of the kept rows begins again only once the views have passed
// those that it counted for, so a view that is stuck cannot keep a row for ever.
func (e Extent) startingAt(start int64, hold ViewHold, now time.Time) Extent {
	if start <= e.Start {
		return e
	}
	stored := e.StoredFrom(hold, now)
	switch {
	case hold.Wait <= 0:
		e.Kept = KeptRows{}
	case stored >= e.Kept.To:
		e.Kept = KeptRows{From: stored, To: start, SinceMs: now.UnixMilli()}
	}
	e.Start = start
	return e
}

// RemoveRows raises the start of a log's bucket, durably. The rows below it are deleted later. Any node may call it.
func RemoveRows(ctx context.Context, log *meta.Log, id meta.BucketID, start int64, hold ViewHold, now time.Time) error {
	return changeExtent(ctx, log, id, func(e Extent) Extent { return e.startingAt(start, hold, now) })
}

func (rt *retainer) viewHold(id meta.BucketID) ViewHold {
	if rt.o.ViewHold == nil {
		return ViewHold{}
	}
	return rt.o.ViewHold(id)
}

// storedFrom is [Extent.StoredFrom] for the present views.
func (rt *retainer) storedFrom(id meta.BucketID, e Extent) int64 {
	if e.Kept.To == 0 {
		return e.Start
	}
	return e.StoredFrom(rt.viewHold(id), rt.o.Now())
}

// trimLog removes the rows of a log table below an offset, also those that are only in the lake. It deletes them unless views need them.
func (rt *retainer) trimLog(ctx context.Context, id meta.BucketID, log *logtablet.Tablet, offset int64) error {
	hold := rt.viewHold(id)
	_, hasExtent := rt.o.Meta.View().Get(extentKey(id))
	needsExtent := hasExtent || hold.Wait > 0 || rt.retention(id.Table).CopyAge > 0
	if !needsExtent || offset > log.HighWatermark() || log.IsMoved() { // the log refuses the last two
		return log.Trim(ctx, offset)
	}
	if err := log.EnsureInDataStore(ctx, offset); err != nil { // or the loss of a WAL store would give hidden offsets to new rows
		return err
	}
	if err := RemoveRows(ctx, rt.o.Meta, id, offset, hold, rt.o.Now()); err != nil {
		return err
	}
	extent, err := ExtentOf(rt.o.Meta.View(), id)
	if err != nil {
		return err
	}
	stored := min(extent.StoredFrom(hold, rt.o.Now()), offset)
	if err := log.Trim(ctx, stored); err != nil || stored == offset || rt.o.SaveTrim == nil {
		return err
	}
	return rt.o.SaveTrim(ctx)
}

// deleteRemoved trims a log of the removed rows that no view needs. That also completes a trim which was interrupted.
func (rt *retainer) deleteRemoved(ctx context.Context, id meta.BucketID, log *logtablet.Tablet) error {
	extent, err := ExtentOf(rt.o.Meta.View(), id)
	if err != nil || extent.Start <= log.LogStart() {
		return err
	}
	return log.RetainFrom(ctx, rt.storedFrom(id, extent))
}

// firstRetained returns the first offset that a bucket's readers find in its log.
func (rt *retainer) firstRetained(id meta.BucketID, log *logtablet.Tablet) int64 {
	extent, _ := ExtentOf(rt.o.Meta.View(), id) // deleteRemoved reports the error
	return max(extent.Start, log.LogStart())
}
