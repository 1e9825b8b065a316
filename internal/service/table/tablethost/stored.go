package tablethost

import (
	"fmt"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// storedState tells what the metadata has of a bucket, without opening it. It keeps nothing.
type storedState struct{ o *Options }

// snapshotSize returns the bytes that opening a primary-key bucket downloads.
func (ss *storedState) snapshotSize(id meta.BucketID) int64 {
	return kvtablet.DescribeSnapshot(tablecatalog.Snapshots{Log: ss.o.Meta}, manifestKey(id)).Bytes
}

// loadBytes estimates what is read to restore the current rows of a closed bucket.
func (ss *storedState) loadBytes(id meta.BucketID, log logtablet.Summary) int64 {
	if _, counted := ss.storedRows(id, log.HighWatermark); counted { // so the snapshot lacks few changes
		return ss.snapshotSize(id)
	}
	return ss.snapshotSize(id) + log.Bytes
}

// hasNoRows is [Host.HasNoRows].
func (ss *storedState) hasNoRows(id meta.BucketID, offset int64) bool {
	return HasNoRows(ss.o.Meta, id, offset)
}

// HasNoRows is [Host.HasNoRows] for a bucket of any node.
func HasNoRows(log *meta.Log, id meta.BucketID, offset int64) bool {
	snapshot := kvtablet.DescribeSnapshot(tablecatalog.Snapshots{Log: log}, manifestKey(id))
	return snapshot.Empty && snapshot.Offset == offset
}

// storedRows is [Host.StoredRows].
func (ss *storedState) storedRows(id meta.BucketID, offset int64) (rows int64, known bool) {
	return kvtablet.StoredRows(tablecatalog.Snapshots{Log: ss.o.Meta}, manifestKey(id), offset)
}

// isDisposable is [Host.HasNoRows] for a bucket whose versioned deletes, if any, have expired too.
func (ss *storedState) isDisposable(id meta.BucketID, offset int64) bool {
	snapshot := kvtablet.DescribeSnapshot(tablecatalog.Snapshots{Log: ss.o.Meta}, manifestKey(id))
	return snapshot.Empty && snapshot.Offset == offset && snapshot.TombstonesExpireMs < ss.o.Now().UnixMilli()
}

// emptiedRows returns how many rows were ever appended to a partition whose committed logs hold none now, and otherwise 0.
func (ss *storedState) emptiedRows(view *meta.State, table *meta.Table, p *meta.Partition) (appended int64) {
	for n, b := range p.Buckets() {
		s, _ := view.Stream(b.Stream)
		id := meta.BucketID{Table: table.ID, Partition: p.ID, Bucket: n}
		if s.Start < s.End || ss.keepsMovedRows(view, id, s.End) {
			return 0
		}
		if e, err := ExtentOf(view, id); err != nil || e.NeedsLake() {
			return 0
		}
		if table.Kind == meta.PrimaryKeyTable && !ss.isDisposable(id, s.End) {
			return 0
		}
		appended += s.End
	}
	return appended
}

// awaitsErasure reports whether objects of a bucket's own may hold trimmed rows. Only an open bucket rewrites its
// snapshot.
func (ss *storedState) awaitsErasure(view *meta.State, id meta.BucketID) bool {
	b, _ := view.Bucket(id)
	s, exists := view.Stream(b.Stream)
	if !exists || s.Start == 0 {
		return false
	}
	if objects := view.StreamObjects(b.Stream); len(objects) > 0 && objects[0].Start < s.Start {
		return true
	}
	_, keyed := view.Get(manifestKey(id))
	return keyed && kvtablet.DescribeSnapshot(tablecatalog.Snapshots{Log: ss.o.Meta}, manifestKey(id)).Purged < s.Start
}

// opensForErasure reports whether a bucket must be open to erase trimmed rows. Removing its partition would do that sooner.
func (ss *storedState) opensForErasure(id meta.BucketID, r logtablet.Retention) bool {
	view := ss.o.Meta.View()
	if !ss.awaitsErasure(view, id) {
		return false
	}
	table, _ := view.TableByID(id.Table)
	if table == nil {
		return false
	}
	p, exists := table.Partition(id.Partition)
	return exists && (!table.Partitioned || r.Age <= 0 || ss.emptiedRows(view, table, p) == 0)
}

// hasLargeLocalCopy reports whether opening a bucket now saves a long download later, when its local files are gone.
func (ss *storedState) hasLargeLocalCopy(id meta.BucketID, stream catalog.StreamID) bool {
	return ss.o.KVDir != "" && ss.snapshotSize(id) >= largeBytes && kvtablet.HasLocalCopy(ss.o.KVDir, fmt.Sprint(stream))
}
