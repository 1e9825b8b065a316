package tablethost

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// policy is what removes the rows of a table.
type policy struct {
	retention logtablet.Retention
	rowTTL    kvtablet.RowTTL
}

// interval returns the time between two sweeps.
func (p policy) interval() time.Duration {
	return min(p.retention.Interval(), expiryInterval(p.rowTTL))
}

// reconciler passes the changes of the metadata on to the slots and the readers, and keeps those of tables for the sweeper.
type reconciler struct {
	o        *Options
	retainer *retainer
	slots    *slotTable
	readers  *readerTable

	wakeSweep chan struct{}

	mu         sync.Mutex
	reconciled *meta.State             // nil before the first call of Reconcile
	policies   map[meta.TableID]policy // of all tables in reconciled
	unswept    map[meta.TableID]bool   // the tables whose sweeps are to start again, or to end
}

// Reconcile starts opening and closing tablets so that they match the newest metadata. It does not wait for them, and looks only at
// what has changed since its last call.
func (h *Host) Reconcile(context.Context, *meta.State) error {
	h.reconciler.reconcile()
	return nil
}

func (rc *reconciler) reconcile() {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	earlier := rc.reconciled
	view, changed := rc.slots.follow(earlier, rc.unswept)
	rc.reconciled = view
	rc.readers.dropOutdated(changed)
	tables := tablecatalog.Changed(earlier, view)
	if len(tables) > 0 || len(tablecatalog.WithChangedKey(earlier, view, tablecatalog.ViewPrefix)) > 0 {
		// The retention of a view follows from its definition and its sources.
		maps.Copy(tables, tablecatalog.WithChangedKey(meta.Empty(), view, tablecatalog.ViewPrefix))
	}
	for id := range tables {
		rc.followTable(view, id)
	}
	if len(rc.unswept) > 0 {
		signal(rc.wakeSweep)
	}
}

// takeUnswept returns the tables whose sweeps are to end, each with the sweep that follows, or nil if none does.
func (rc *reconciler) takeUnswept() map[meta.TableID]*tableSweep {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if len(rc.unswept) == 0 {
		return nil
	}
	next := map[meta.TableID]*tableSweep{}
	for id := range rc.unswept {
		next[id] = nil
		if rc.reconciled.OpensOnDemand(id) {
			next[id] = &tableSweep{policy: rc.policies[id]}
		}
	}
	rc.unswept = map[meta.TableID]bool{}
	return next
}

// followTable makes a new retention or row TTL take effect. The caller holds rc.mu.
func (rc *reconciler) followTable(view *meta.State, id meta.TableID) {
	t, exists := view.TableByID(id)
	if !exists {
		delete(rc.policies, id)
		rc.unswept[id] = true
		return
	}
	before, known := rc.policies[id]
	rc.policies[id] = policy{retention: rc.retainer.retention(id), rowTTL: rc.o.rowTTL(id)}
	if !known || before != rc.policies[id] {
		rc.reviewTable(t)
	}
}

// reviewTable starts the maintenance of a table's buckets now, whether they are open or closed. The caller holds rc.mu.
func (rc *reconciler) reviewTable(t *meta.Table) {
	rc.unswept[t.ID] = true
	rc.slots.pokeTable(t)
}

func (st *slotTable) pokeTable(t *meta.Table) {
	st.mu.Lock()
	defer st.mu.Unlock()
	for p := range t.Partitions() {
		for n := range p.Buckets() {
			if s := st.byID[meta.BucketID{Table: t.ID, Partition: p.ID, Bucket: n}]; s != nil {
				s.poke()
			}
		}
	}
}

// follow acts on the changes of buckets since an earlier state, which may be nil, and returns the state that it has reached and those
// buckets. It adds the tables that need a new sweep to unswept.
func (st *slotTable) follow(earlier *meta.State, unswept map[meta.TableID]bool) (view *meta.State, changed map[meta.BucketID]bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	view = st.o.Meta.View() // under the lock, so that no caller has started a bucket of a newer state
	changed = view.ChangedBuckets(earlier)
	for id := range changed {
		st.followBucket(earlier, view, id, unswept)
	}
	return view, changed
}

// followBucket acts on a change of one bucket. The caller holds st.mu.
func (st *slotTable) followBucket(earlier, view *meta.State, id meta.BucketID, unswept map[meta.TableID]bool) {
	leads := st.o.leads(view, id)
	if s := st.byID[id]; s != nil && (!leads || superseded(view, id, s.open)) {
		s.stop()
	}
	switch {
	case !leads:
		delete(st.idle, id)
		if earlier != nil && st.o.leads(earlier, id) {
			st.o.forgetFailures(id)
		}
		st.wakeAwaiting(id)
	case !view.OpensOnDemand(id.Table):
		st.ensure(id)
	case earlier == nil || !st.o.leads(earlier, id):
		st.adopt(view, id, unswept)
	}
}

// adopt takes charge of a bucket after a start or a move. If its table has no partitions and was in use until then, it is opened
// before its callers return. So is a damaged one, whose attempts to open notice a repair. The caller holds st.mu.
func (st *slotTable) adopt(view *meta.State, id meta.BucketID, unswept map[meta.TableID]bool) {
	stream := streamOf(view, id)
	if stream.epoch < 0 { // it has never been open
		return
	}
	if st.byID[id] != nil { // a caller was faster, and an open bucket maintains itself
		return
	}
	unswept[id.Table] = true
	wasInUse := id.Partition == meta.NoPartition && (stream.opened || st.stored.hasLargeLocalCopy(id, stream.id))
	if wasInUse || Damaged(view, id) {
		st.use(view, id)
	}
}
