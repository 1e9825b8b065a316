package tablethost

import (
	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// Usage returns the bytes of a bucket whose log retains logBytes. live is that log and the snapshot of current rows.
// stored adds the trimmed rows that objects still hold, but not replaced objects that await their deletion.
func (h *Host) Usage(id meta.BucketID, logBytes int64) (live, stored int64) {
	objects, snapshot := h.stored.objectBytes(h.o.Meta.View(), id)
	return usage(logBytes, objects, snapshot)
}

// BytesFrom estimates the size of a bucket's log from an offset on, without I/O. It is 0 unless this node leads the bucket.
func (h *Host) BytesFrom(id meta.BucketID, offset int64) int64 {
	if log := h.slots.openLog(id); log != nil {
		return max(log.Size()-log.SizeBelow(offset), 0)
	}
	view := h.o.Meta.View()
	b, exists := view.Bucket(id)
	s, _ := view.Stream(b.Stream)
	unread := s.End - max(offset, s.Start)
	if !exists || unread <= 0 || h.Leader(b) != h.o.NodeID {
		return 0
	}
	return int64(float64(view.StreamBytes(b.Stream)) * float64(unread) / float64(s.End-s.Start))
}

// openLog returns the log of a bucket that is open, or nil. It does not keep the bucket from closing.
func (st *slotTable) openLog(id meta.BucketID) *logtablet.Tablet {
	st.mu.Lock()
	defer st.mu.Unlock()
	if s := st.byID[id]; s != nil && s.open != nil {
		return s.open.Log
	}
	return nil
}

// TotalUsage is [Host.Usage] for all buckets that this node leads.
func (h *Host) TotalUsage() (live, stored int64) {
	view := h.o.Meta.View()
	var objects, snapshots int64
	for t := range view.Tables() {
		for p := range t.Partitions() {
			for n, b := range p.Buckets() {
				if h.Leader(b) != h.o.NodeID {
					continue
				}
				log, snapshot := h.stored.objectBytes(view, meta.BucketID{Table: t.ID, Partition: p.ID, Bucket: n})
				objects += log
				snapshots += snapshot
			}
		}
	}
	return usage(h.State().Bytes, objects, snapshots)
}

// usage takes the larger size of the log, because its newest rows are only in the WAL, which metadata does not list.
func usage(logBytes, objects, snapshot int64) (live, stored int64) {
	return logBytes + snapshot, max(logBytes, objects) + snapshot
}

// objectBytes returns what metadata lists of a bucket's log and of its snapshot.
func (ss *storedState) objectBytes(view *meta.State, id meta.BucketID) (log, snapshot int64) {
	b, exists := view.Bucket(id)
	if !exists {
		return 0, 0
	}
	return view.StreamBytes(b.Stream), kvtablet.DescribeSnapshot(tablecatalog.Snapshots{Log: ss.o.Meta}, manifestKey(id)).Bytes
}
