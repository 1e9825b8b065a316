package tablethost

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// Lake holds a copy of the rows of log tables.
type Lake interface {
	// End returns the offset below which the lake has all retained rows of a bucket, as of this node's metadata.
	End(ctx context.Context, id meta.BucketID) (int64, error)
}

const extentVersion = 1

// Extent says where the rows of a log table's bucket begin, once that can differ from the start of its log. It is stored before
// the log is trimmed, so a crash in between leaves only a trim to be repeated.
type Extent struct {
	// Start is the first retained offset.
	Start int64 `json:"start"`
	// Evicted is the offset below which the log may lack rows that the lake has.
	Evicted int64 `json:"evicted"`
	// Kept describes the rows below Start that are stored for views. It is written from [meta.LevelRelease0120] on.
	Kept KeptRows `json:"kept,omitzero"`
}

type storedExtent struct {
	Version int `json:"v"`
	Extent
}

// NeedsLake reports whether some retained rows may be only in the lake.
func (e Extent) NeedsLake() bool { return e.Start < e.Evicted }

// extentKey lies below the writer snapshot's key, so it is deleted with its bucket.
func extentKey(id meta.BucketID) string { return id.WriterSnapshotKey() + "/lake" }

// ExtentOf returns a bucket's extent as of a state of the metadata.
func ExtentOf(view *meta.State, id meta.BucketID) (Extent, error) {
	e, _, err := loadExtent(view, id)
	return e, err
}

// loadExtent also returns the version of the stored extent. Without one, the rows begin where the log does.
func loadExtent(view *meta.State, id meta.BucketID) (Extent, uint64, error) {
	kv, exists := view.Get(extentKey(id))
	if !exists {
		return Extent{Start: view.LogStart(id)}, 0, nil
	}
	var stored storedExtent
	if err := json.Unmarshal(kv.Value, &stored); err != nil {
		return Extent{}, 0, fmt.Errorf("extent of bucket %s: %w", id, err)
	}
	if stored.Version > extentVersion {
		return Extent{}, 0, fmt.Errorf("extent of bucket %s has version %d, this build reads %d", id, stored.Version, extentVersion)
	}
	if !stored.NeedsLake() { // a bucket whose stream was moved follows the trims of another
		stored.Start = max(stored.Start, view.LogStart(id))
	}
	return stored.Extent, kv.Version, nil
}

// RaiseExtent durably raises Start and Evicted of a bucket's extent to at least those of to. Any node may call it.
func RaiseExtent(ctx context.Context, log *meta.Log, id meta.BucketID, to Extent) error {
	return changeExtent(ctx, log, id, func(e Extent) Extent {
		e.Start = max(e.Start, to.Start)
		e.Evicted = max(e.Evicted, to.Evicted)
		return e
	})
}

// changeExtent calls raise again if another node has changed the extent meanwhile.
func changeExtent(ctx context.Context, log *meta.Log, id meta.BucketID, raise func(Extent) Extent) error {
	for {
		e, version, err := loadExtent(log.View(), id)
		raised := raise(e)
		if err != nil || raised == e {
			return err
		}
		value, _ := json.Marshal(storedExtent{extentVersion, raised}) // which cannot fail
		result, err := log.Do(ctx, meta.CasKv{Key: extentKey(id), Expected: version, Value: value})
		if err != nil || result.Swapped {
			return err
		}
	}
}

// mayEvict reports whether rows may leave a bucket's log for the lake.
func (rt *retainer) mayEvict(id meta.BucketID, r logtablet.Retention) bool {
	return r.CopyAge > 0 && rt.o.Lake != nil && !rt.servesOldTable(id)
}

// evictCopied trims the log of rows that the lake has and that are older than the log retention. Held rows stay, since
// [Host.BytesFrom] could not count them in the lake.
func (rt *retainer) evictCopied(ctx context.Context, id meta.BucketID, log *logtablet.Tablet, r logtablet.Retention) error {
	if !rt.mayEvict(id, r) {
		return nil
	}
	offset, err := log.RetentionOffset(ctx, logtablet.Retention{Age: r.CopyAge})
	hold := rt.hold(id)
	offset = min(offset, log.HeldFrom(hold.From, hold.Bytes))
	if err != nil || offset <= log.LogStart() {
		return err
	}
	end, err := rt.o.Lake.End(ctx, id)
	if err != nil || end <= log.LogStart() {
		return err
	}
	offset, err = log.SnapshotPast(ctx, min(offset, end))
	if err != nil || offset <= log.LogStart() {
		return err
	}
	return rt.evictTo(ctx, id, log, offset)
}

// evictTo trims the log to an offset, if the lake has the rows below it.
func (rt *retainer) evictTo(ctx context.Context, id meta.BucketID, log *logtablet.Tablet, offset int64) error {
	end, err := rt.o.Lake.End(ctx, id)
	if err != nil || end < offset {
		return err
	}
	if err := RaiseExtent(ctx, rt.o.Meta, id, Extent{Evicted: offset}); err != nil {
		return err
	}
	// A lake is marked as dropped before the extents are checked, so either this sees the mark or the lake is kept.
	end, err = rt.o.Lake.End(ctx, id)
	if err != nil || end < offset {
		return err
	}
	return log.Trim(ctx, offset)
}

// changelogHold is how long after the lake's freshness a changelog keeps the changes that the lake lacks.
const changelogHold = 10 * time.Minute

// heldForLake lowers the offset to which retention trims a changelog, so that the lake's next round finds its changes. It would
// otherwise write the whole bucket again. A lake whose rounds fail holds nothing for longer than changelogHold.
func (rt *retainer) heldForLake(ctx context.Context, id meta.BucketID, log *logtablet.Tablet, offset int64) (int64, error) {
	end, hold := rt.lakeNeeds(ctx, id)
	if hold == 0 || end >= offset || end < log.LogStart() {
		return offset, nil
	}
	overdue, err := log.RetentionOffset(ctx, logtablet.Retention{Age: hold})
	if err != nil {
		return 0, err
	}
	return max(end, min(overdue, offset)), nil
}

// lakeNeeds returns the offset of a changelog that the lake has reached, and how long later changes wait for it. That is 0 if they
// do not: the first round of a bucket writes its current rows anyway.
func (rt *retainer) lakeNeeds(ctx context.Context, id meta.BucketID) (end int64, hold time.Duration) {
	t, err := rt.o.Catalog.ByID(id.Table)
	if err != nil || !t.Keyed() || !t.Options.Lake || rt.o.Lake == nil {
		return 0, 0
	}
	end, err = rt.o.Lake.End(ctx, id) // the lake's rounds report the error
	if err != nil || end == 0 {
		return 0, 0
	}
	freshness := time.Duration(t.Options.LakeFreshnessMs) * time.Millisecond
	return end, min(freshness, math.MaxInt64-changelogHold) + changelogHold
}

// waitsForLake reports whether heldForLake would keep all of a closed bucket's changelog.
func (rt *retainer) waitsForLake(ctx context.Context, id meta.BucketID, s logtablet.Summary) bool {
	end, hold := rt.lakeNeeds(ctx, id)
	now := rt.o.Now()
	return hold > 0 && end == s.LogStart && now.Sub(time.UnixMilli(s.OldestMs(now))) < hold
}

// hasCopiedRows reports whether a closed bucket's log has rows that evictCopied would trim, or that its extent has left behind.
func (rt *retainer) hasCopiedRows(ctx context.Context, id meta.BucketID, s logtablet.Summary, r logtablet.Retention) bool {
	if e, err := ExtentOf(rt.o.Meta.View(), id); err == nil && e.Start > s.LogStart && rt.storedFrom(id, e) > s.LogStart {
		return true
	}
	if now := rt.o.Now(); !rt.mayEvict(id, r) || s.OldestMs(now) >= now.Add(-r.CopyAge).UnixMilli() {
		return false
	}
	end, err := rt.o.Lake.End(ctx, id) // the lake's rounds report the error
	return err == nil && end > s.LogStart && !rt.hold(id).Keeps(s.LogStart+1, s.Bytes)
}
