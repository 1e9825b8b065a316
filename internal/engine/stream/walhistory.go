package stream

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/storeretry"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/engine/stream/wal"
	"github.com/tidemark-io/tidemark/objstore"
)

// A store with soft delete or versioning scans deleted objects in a listing, and a node deletes millions of WAL objects a week. So the
// writer moves its WAL's start in the metadata past them, and listings of that WAL begin there. Listings of all epochs of a node cannot,
// since the epochs in keys are not in order. They are replaced by narrower ones once the store has shown such a history.
const (
	// startStep is how far the start is moved at a time. A listing scans about so many deleted objects, which fit into one page.
	startStep = 1024 * format.Window
	// sweepDelay is how long after a takeover all epochs are listed in spite of a history, and sweepPause the least time between
	// two such listings.
	sweepDelay, sweepPause = time.Hour, 24 * time.Hour
	// moveTimeout bounds a command that moves the start.
	moveTimeout = 30 * time.Second
)

// walHistory is an engine's state about deleted WAL objects.
type walHistory struct {
	deleted chan struct{} // holds a token after the trimmer has deleted objects
	// isFound says that a store has shown a history, by its index in [Options.logStores].
	isFound [2]atomic.Bool
}

// orderedStart returns a start from which keys are ordered. It keeps the count of the node's windows.
func orderedStart(start int64) int64 {
	if start >= wal.OrderedFrom {
		return start
	}
	return wal.OrderedFrom + start
}

func (e *Engine) walDeleted(deleted wal.WALDeletedEvent) {
	select {
	case e.history.deleted <- struct{}{}:
	default:
	}
	if e.options.Events.WALDeleted != nil {
		e.options.Events.WALDeleted(deleted)
	}
}

func (e *Engine) keepMovingStart(ctx context.Context) {
	for {
		select {
		case <-e.history.deleted:
			_ = e.moveStart(ctx, startStep) // tried again after the next delete; until then listings only take longer
		case <-ctx.Done():
			return
		}
	}
}

// moveStart moves the start of an ordered WAL to its oldest object but the first, if that is at least a distance ahead. Recovery would
// skip the windows in between anyway, since their objects were deleted for a trim offset.
//
// The command may arrive late. The catalog then refuses it: a takeover has changed the epoch, or a clean close has recorded a later start.
func (e *Engine) moveStart(ctx context.Context, distance int64) error {
	c := e.options.Catalog
	state, _ := c.View().Node(e.node.ID)
	window, found := e.trimmer.DeletedBelow()
	if !found || state.WALStart < wal.OrderedFrom || window-state.WALStart < distance {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	err := c.OpenWAL(ctx, e.node, window)
	if errors.Is(err, catalog.ErrInvalidArgument) { // a concurrent call has moved it further
		return nil
	}
	return err
}

// listEpochs lists all objects of a node in one of [Options.logStores]. It fails with [storeretry.ErrHistory] where that would take long.
func (e *Engine) listEpochs(ctx context.Context, storeIndex int, prefix format.WALPrefix) ([]objstore.Info, error) {
	isFound := &e.history.isFound[storeIndex]
	if isFound.Load() {
		return nil, storeretry.ErrHistory
	}
	list := storeretry.UnlessEmpty(e.options.logStores()[storeIndex].List)
	state, _ := e.options.Catalog.View().Node(prefix.Node)
	if state.WALStart%wal.OrderedFrom >= startStep { // otherwise a slow answer has another cause
		list = storeretry.UnlessSlow(list)
	}
	listed, err := objstore.ListAll(ctx, wal.Retrying(list), prefix.String())
	if errors.Is(err, storeretry.ErrHistory) {
		isFound.Store(true)
	}
	return listed, err
}

// listFromEpoch looks for the objects of another process that has the node. It returns all objects of the node. From a store with
// a history it returns those of the node's epoch from a window on, and those of the next epoch.
func (e *Engine) listFromEpoch(ctx context.Context, node catalog.Node, prefix format.WALPrefix, window int64) ([]objstore.Info, error) {
	listed, err := e.listEpochs(ctx, 0, prefix)
	if !errors.Is(err, storeretry.ErrHistory) {
		return listed, err
	}
	listed, err = wal.ListFrom(ctx, e.options.WAL, prefix, node.Epoch, window)
	if err != nil {
		return nil, err
	}
	later, err := wal.ListFrom(ctx, e.options.WAL, prefix, node.Epoch+1, 0)
	return append(listed, later...), err
}

// endedWAL says where the objects of a node's last WAL are expected.
type endedWAL struct {
	epoch int64
	from  int64 // a window
}

// lastWAL takes the state of a node between its registration and its takeover. The metadata has only the end of a WAL that was closed
// cleanly, so the rest is a guess.
func lastWAL(state catalog.NodeState) endedWAL {
	if state.WALEpoch >= 0 {
		return endedWAL{epoch: state.WALEpoch, from: state.WALStart}
	}
	from := state.WALStart - startStep
	if state.WALStart >= wal.OrderedFrom {
		from = max(from, wal.OrderedFrom)
	}
	return endedWAL{epoch: state.Epoch - 1, from: from}
}

// list returns the WAL's objects from its window on, and its first object, since a WAL is removed from its beginning; see [deleteInOrder].
// One that is not ordered is listed whole. So is one that still has the window before: in a full store the writer moves its start
// before it deletes, and it has ended in between.
func (w endedWAL) list(ctx context.Context, store objstore.Store, prefix format.WALPrefix) ([]objstore.Info, error) {
	before := w.from
	if w.from > wal.OrderedFrom {
		before -= format.Window
	}
	listed, err := wal.ListFrom(ctx, store, prefix, w.epoch, before)
	keyBefore := prefix.Key(format.WALKey{Epoch: w.epoch, Start: w.from - format.Window})
	if slices.ContainsFunc(listed, func(o objstore.Info) bool { return o.Key == keyBefore }) {
		return wal.ListFrom(ctx, store, prefix, w.epoch, 0)
	}
	if err != nil || !slices.ContainsFunc(listed, func(o objstore.Info) bool { return o.Size != wal.FenceSize }) {
		return listed, err
	}
	first, err := wal.Retrying(storeretry.UnlessSlow(store.List))(ctx, objstore.ListRequest{Prefix: prefix.Epoch(w.epoch), Limit: 1})
	if err != nil && !errors.Is(err, storeretry.ErrHistory) {
		return nil, err
	}
	for _, o := range first.Objects {
		if !slices.ContainsFunc(listed, func(other objstore.Info) bool { return other.Key == o.Key }) {
			listed = append(listed, o)
		}
	}
	return listed, nil
}

// removeRecentEpochs is [Engine.removeEndedEpochs], but only for the last WAL in a store with a history. isPartial reports that.
func (e *Engine) removeRecentEpochs(
	ctx context.Context, node catalog.Node, prefix format.WALPrefix, last endedWAL,
) (again time.Time, isPartial bool, err error) {
	for i, store := range e.options.logStores() {
		listed, err := e.listEpochs(ctx, i, prefix)
		if errors.Is(err, storeretry.ErrHistory) {
			isPartial = true
			listed, err = last.list(ctx, store, prefix)
		}
		if err != nil {
			return again, isPartial, err
		}
		due, err := endedEpochs{store, e.options.Config.WALFenceRetention}.remove(ctx, node, prefix, listed)
		if err != nil {
			return again, isPartial, err
		}
		if due.After(again) {
			again = due
		}
	}
	return again, isPartial, nil
}
