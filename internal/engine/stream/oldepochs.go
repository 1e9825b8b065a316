package stream

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/engine/stream/wal"
	"github.com/tidemark-io/tidemark/objstore"
)

// CleanLogOptions say whose log [CleanLog] cleans.
type CleanLogOptions struct {
	// Catalog is the metadata: a [catalog.Catalog], or anything else that has a view.
	Catalog interface{ View() catalog.View }
	// WAL is the store of the write-ahead logs.
	WAL objstore.Store
	// Cluster is the cluster's name in the keys, Node the node.
	Cluster string
	Node    catalog.NodeID
	// FenceRetention is how long a fence is kept, as [Config.WALFenceRetention]; 0 is the default.
	FenceRetention time.Duration
}

// CleanLog removes the leftovers of older epochs of a node from a log that was closed, by the node or by
// [Engine.Failover]. A running engine does this for its own node and for those that it took over; CleanLog is for nodes
// that do not come back. It makes one pass, and returns the time at which the fences that it kept will be old enough;
// the zero time if nothing is left. It removes nothing from a log that is not closed, or of a node that the catalog
// does not know. A node that comes back meanwhile is not harmed: its log has a higher epoch. Errors are the store's.
func CleanLog(ctx context.Context, o CleanLogOptions) (again time.Time, err error) {
	state, known := o.Catalog.View().Node(o.Node)
	if !known || state.WALEpoch >= 0 {
		return again, nil
	}
	r := endedEpochs{o.WAL, cmp.Or(o.FenceRetention, DefaultConfig().WALFenceRetention)}
	return r.removeAll(ctx, catalog.Node{ID: o.Node, Epoch: state.Epoch}, format.WALPrefix{Cluster: o.Cluster, Node: o.Node})
}

// removeOldEpochs deletes what older epochs of the node left: everything that they acknowledged is committed by now
// (WAL-24). Young fences stay (WAL-22), and are deleted once they are old: a writer that slept that long acknowledges
// nothing when it wakes up, whether its fence still exists or not (WAL-12). Objects above a fence stay as long as it
// does, see [RecoveredEvent.Dead]. Failed deletions are retried until ctx ends.
//
// A fenced writer that still runs can create a deleted object again, when it retries a PUT or empties its first object.
// So the log is listed again at doubling intervals while it has a fence.
//
// In a store that remembers deleted objects, only the last WAL is listed at first, and all epochs after [sweepDelay].
func (e *Engine) removeOldEpochs(ctx context.Context, node catalog.Node, prefix format.WALPrefix, last endedWAL) {
	sweepAt := time.Now().Add(sweepDelay)
	isFirst := true
	isPartial := false
	e.repeatRemoval(ctx, time.Second, func() (again time.Time, err error) {
		again, isPartial, err = e.removeRecentEpochs(ctx, node, prefix, last)
		if isFirst && node == e.node {
			close(e.oldEpochsTried)
		}
		isFirst = false
		if isPartial && time.Now().After(sweepAt) {
			return time.Time{}, nil
		}
		return again, err
	})
	if isPartial && backoff.Sleep(ctx, time.Until(sweepAt)) == nil {
		e.repeatRemoval(ctx, sweepPause, func() (time.Time, error) { return e.removeEndedEpochs(ctx, node, prefix) })
	}
}

// repeatRemoval calls remove at doubling intervals until it has left nothing, or ctx ends.
func (e *Engine) repeatRemoval(ctx context.Context, interval time.Duration, remove func() (again time.Time, err error)) {
	for {
		young, err := remove()
		wait := time.Until(young)
		switch {
		case ctx.Err() != nil || err == nil && young.IsZero():
			return
		case err != nil:
			wait = wal.DeleteRetry
			if e.options.Events.WALDeleteFailed != nil {
				e.options.Events.WALDeleteFailed(wal.FailedEvent{Err: err})
			}
		case interval < wait:
			wait = interval
			interval *= 2
		}
		if backoff.Sleep(ctx, wait) != nil {
			return
		}
	}
}

// removeEndedEpochs is [endedEpochs.removeAll] for every store that may have logs.
func (e *Engine) removeEndedEpochs(ctx context.Context, node catalog.Node, prefix format.WALPrefix) (again time.Time, err error) {
	for _, store := range e.options.logStores() {
		due, err := endedEpochs{store, e.options.Config.WALFenceRetention}.removeAll(ctx, node, prefix)
		if err != nil {
			return again, err
		}
		if due.After(again) {
			again = due
		}
	}
	return again, nil
}

// endedEpochs removes what older epochs of nodes left.
type endedEpochs struct {
	store     objstore.Store
	retention time.Duration // of fences, and of what lies above one
}

// removeAll is [endedEpochs.remove] for all objects of the node.
func (r endedEpochs) removeAll(ctx context.Context, node catalog.Node, prefix format.WALPrefix) (again time.Time, err error) {
	listed, err := wal.ListAll(ctx, r.store, prefix.String())
	if err != nil {
		return again, err
	}
	return r.remove(ctx, node, prefix, listed)
}

// remove checks listed objects of a node, all of whose earlier epochs were recovered. It returns when the fences that it
// had to keep will all be old, by the clock of this machine; the zero time if it kept none.
func (r endedEpochs) remove(ctx context.Context, node catalog.Node, prefix format.WALPrefix, listed []objstore.Info) (again time.Time, err error) {
	hasRecords := map[int64]bool{} // by epoch
	for _, o := range listed {
		if key, err := prefix.Parse(o.Key); err == nil && o.Size != wal.FenceSize {
			hasRecords[key.Epoch] = true
		}
	}
	ended := map[int64]*endedEpoch{}
	var order []*endedEpoch
	for _, o := range listed {
		key, err := prefix.Parse(o.Key)
		if err != nil || key.Epoch >= node.Epoch {
			continue // written after the check, and not ours
		}
		epoch := ended[key.Epoch]
		if epoch == nil {
			epoch = &endedEpoch{epoch: key.Epoch}
			ended[key.Epoch] = epoch
			order = append(order, epoch)
		}
		// Each takeover leaves such objects for a week, so they are not read. If one is no fence, it still has no records.
		if !hasRecords[key.Epoch] {
			epoch.fences = append(epoch.fences, endedObject{o, key.Start})
			continue
		}
		if err := epoch.add(ctx, r.store, key, o); err != nil {
			return again, err
		}
	}
	now := time.Now()
	at := now // the time in stores that have no fences
	own, fences, young := r.removable(order, at)
	if len(fences) > 0 {
		// A fence must be old by the store's clock too: a machine whose clock is days ahead would remove it while the writer that
		// it keeps out is still running.
		stored, err := objstore.Now(ctx, r.store)
		if err != nil {
			return again, err
		}
		if stored.Before(at) {
			at = stored
			own, fences, young = r.removable(order, at)
		}
	}
	if !young.IsZero() {
		again = now.Add(young.Add(r.retention).Sub(at))
	}
	if err := deleteInOrder(ctx, r.store, own); err != nil {
		return again, err
	}
	return again, wal.DeleteAll(ctx, r.store, fences) // objects above one go first: without it they would no longer count as dead
}

// deleteInOrder removes objects one after the other and stops at the first that cannot be removed. What remains of a log that is
// removed in its order has no holes. To a process that lost the metadata, and does not know that the log was recovered, a hole is
// a lost object ([Rebuild]). A request that deletes many keys may leave any of them.
func deleteInOrder(ctx context.Context, store objstore.Store, keys []string) error {
	for _, key := range keys {
		if err := store.Delete(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

// removable returns what may be deleted at a time: older epochs first, each in the order of its log. young is when the youngest
// remaining fence was put, zero if none remains.
func (r endedEpochs) removable(epochs []*endedEpoch, at time.Time) (own, fences []string, young time.Time) {
	slices.SortFunc(epochs, func(a, b *endedEpoch) int { return cmp.Compare(a.epoch, b.epoch) })
	for _, epoch := range epochs {
		objects, expired, put := epoch.removable(at.Add(-r.retention))
		own, fences = append(own, objects...), append(fences, expired...)
		if put.After(young) {
			young = put
		}
	}
	return own, fences, young
}

// endedEpoch is what an older epoch of a node left.
type endedEpoch struct {
	epoch       int64
	own, fences []endedObject
	trim        int64 // the greatest one that a fence carries, plus one
}

type endedObject struct {
	objstore.Info
	start int64
}

// add adds an object; only one of a fence's size is read. One that has vanished is skipped.
func (p *endedEpoch) add(ctx context.Context, store objstore.Store, key format.WALKey, o objstore.Info) error {
	object := endedObject{o, key.Start}
	if o.Size != wal.FenceSize {
		p.own = append(p.own, object)
		return nil
	}
	h, err := wal.ReadHeader(ctx, store, o.Key, o.Size)
	switch {
	case errors.Is(err, wal.ErrVanished):
	case err != nil:
		return err
	case h.Epoch > key.Epoch:
		p.fences = append(p.fences, object)
		p.trim = max(p.trim, h.Trim+1)
	default:
		p.own = append(p.own, object)
	}
	return nil
}

// removable returns the keys that may be deleted: objects of the writer unless a remaining fence ended the log below
// them, and fences that are older than a time. young is the age of the youngest remaining fence, zero if none remains.
func (p *endedEpoch) removable(before time.Time) (own, fences []string, young time.Time) {
	var end *endedObject // the fence that ended the log: the lowest one that is not stale (WAL-13)
	for i, f := range p.fences {
		if f.Modified.After(before) {
			if f.Modified.After(young) {
				young = f.Modified
			}
			if f.start >= p.trim && (end == nil || f.start < end.start) {
				end = &p.fences[i]
			}
			continue
		}
		fences = append(fences, f.Key)
	}
	slices.SortFunc(p.own, func(a, b endedObject) int { return cmp.Compare(a.start, b.start) }) // keys are not in this order
	for _, o := range p.own {
		if end == nil || o.start < end.start {
			own = append(own, o.Key)
		}
	}
	return own, fences, young
}
