package tablethost

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/meta"
)

// Reconcile starts opening and closing tablets so that they match the newest metadata. It does not wait for them, and looks only at
// what has changed since its last call.
func (h *Host) Reconcile(context.Context, *meta.State) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	earlier, view := h.reconciled, h.o.Meta.View() // callers may have started buckets of a newer state than the argument
	h.reconciled = view
	for id := range tablecatalog.Changed(earlier, view) {
		h.followTable(view, id)
	}
	for id := range view.ChangedBuckets(earlier) {
		h.followBucket(earlier, view, id)
	}
	if earlier != nil && earlier.Level() != view.Level() { // which decides what opens on demand
		for t := range view.Tables() {
			h.reviewTable(t)
		}
	}
	if len(h.unswept) > 0 {
		signal(h.wakeSweep)
	}
	return nil
}

// followTable makes a new retention take effect. The caller holds h.mu.
func (h *Host) followTable(view *meta.State, id meta.TableID) {
	t, exists := view.TableByID(id)
	if !exists {
		delete(h.retentions, id)
		h.unswept[id] = true
		return
	}
	before, known := h.retentions[id]
	h.retentions[id] = h.retention(id)
	if !known || before != h.retentions[id] {
		h.reviewTable(t)
	}
}

// reviewTable starts the maintenance of a table's buckets now, whether they are open or closed. The caller holds h.mu.
func (h *Host) reviewTable(t *meta.Table) {
	h.unswept[t.ID] = true
	for p := range t.Partitions() {
		for n := range p.Buckets() {
			if s := h.slots[meta.BucketID{Table: t.ID, Partition: p.ID, Bucket: n}]; s != nil {
				s.poke()
			}
		}
	}
}

// followBucket acts on a change of a bucket since an earlier state, which may be nil. The caller holds h.mu.
func (h *Host) followBucket(earlier, view *meta.State, id meta.BucketID) {
	leads := h.leads(view, id)
	if r := h.readers[id]; r != nil && (!leads || r.stream != streamOf(view, id)) {
		h.dropReader(r)
	}
	if s := h.slots[id]; s != nil && (!leads || superseded(view, id, s.open)) {
		s.stop()
	}
	switch {
	case !leads:
		delete(h.idle, id)
		if earlier != nil && h.leads(earlier, id) {
			h.forgetFailures(id)
		}
		h.wakeAwaiting(id)
	case !view.OpensOnDemand(id.Table):
		h.ensure(id)
	case earlier == nil || !h.leads(earlier, id):
		h.adopt(view, id)
	}
}

// adopt takes charge of a bucket after a start or a move. If its table has no partitions and was in use until then, it is opened
// before its callers return. So is a damaged one, whose attempts to open notice a repair. The caller holds h.mu.
func (h *Host) adopt(view *meta.State, id meta.BucketID) {
	stream := streamOf(view, id)
	if stream.epoch < 0 { // it has never been open
		return
	}
	if h.slots[id] != nil { // a caller was faster, and an open bucket maintains itself
		return
	}
	h.unswept[id.Table] = true
	wasInUse := id.Partition == meta.NoPartition && (stream.opened || h.hasLargeLocalCopy(id, stream.id))
	if wasInUse || Damaged(view, id) {
		h.use(view, id)
	}
}
