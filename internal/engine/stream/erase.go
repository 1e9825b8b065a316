package stream

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/engine/stream/wal"
	"github.com/tidemark-io/tidemark/objstore"
)

// erasePoll is the least time after which Erase uploads again, while the write-ahead log has not been trimmed.
const erasePoll = 100 * time.Millisecond

// eraseWait is how long Erase waits for that after the upload. The trimmer retries a refused delete for ever.
const eraseWait = 2 * time.Minute

// Purge rewrites now the objects of a stream, open on this node, that hold records below its start. A record that the start falls
// into stays whole. The replaced objects, and what other objects hold of the stream, are left to [Engine.Erase].
func (e *Engine) Purge(ctx context.Context, id catalog.StreamID) error {
	if err := e.Upload(ctx); err != nil {
		return err
	}
	// A compaction that began before the trim may still be making such objects.
	if err := e.compact.setTurn.take(ctx); err != nil {
		return err
	}
	e.compact.setTurn.give()
	first := func() (object catalog.ObjectID) {
		if objects := e.options.Catalog.View().StreamObjects(id); len(objects) > 0 {
			return objects[0].Object
		}
		return -1
	}
	for {
		before := first()
		if err := e.compact.streamRound(ctx, id, true, false); err != nil {
			return e.compactionFailed(err)
		}
		if first() == before { // otherwise the round may have given way to a concurrent change
			return nil
		}
	}
}

// Erase removes trimmed records and deleted streams from this node's write-ahead log and stream-set objects now, and deletes all
// replaced objects without their grace period. Reads in progress go on in the new objects. It returns the keys of objects that
// it had to leave and that may hold such records.
func (e *Engine) Erase(ctx context.Context) (left []string, err error) {
	if err := e.emptyWAL(ctx); err != nil {
		return nil, err
	}
	if err := e.purgeOwnSets(ctx); err != nil {
		return nil, e.compactionFailed(err)
	}
	if err := e.clean.deleteAllNow(ctx); err != nil {
		return nil, err
	}
	return e.leftByErase(ctx)
}

// HasObject reports whether the data store has an object with an id, committed or not.
func (e *Engine) HasObject(ctx context.Context, id catalog.ObjectID) (bool, error) {
	_, err := e.options.Data.Head(ctx, format.DataKey(e.options.Namespace, id))
	if errors.Is(err, objstore.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// emptyWAL returns once no object of the log has a record that was acknowledged before the call.
func (e *Engine) emptyWAL(ctx context.Context) error {
	last := e.trimmer.LastRecord()
	var deadline time.Time
	for {
		if err := e.Upload(ctx); err != nil {
			return err
		}
		switch {
		case !e.trimmer.HoldsUpTo(last):
			return nil
		case deadline.IsZero():
			e.trimmer.PersistNow()
			deadline = time.Now().Add(eraseWait + 2*e.options.Config.WALTrimPersist)
		case time.Now().After(deadline):
			return fmt.Errorf("the uploaded WAL objects under %s are not being deleted; the server's log has the cause", e.prefix)
		}
		isEmptied := func() bool { return !e.trimmer.HoldsUpTo(last) }
		if err := awaitTrimmer(ctx, max(erasePoll, e.options.Config.WALTrimPersist/2), isEmptied); err != nil || isEmptied() {
			return err
		}
	}
}

func (e *Engine) purgeOwnSets(ctx context.Context) error {
	c := e.compact
	if err := c.setTurn.take(ctx); err != nil {
		return err
	}
	defer c.setTurn.give()
	v := c.catalog.View()
	sets := c.ownSets(v)
	var dead []catalog.ObjectID // wholly, which purgeSets leaves to the plans of compaction
	for _, s := range sets {
		if len(filterRanges(s.Ranges, liveIn(v))) == 0 {
			dead = append(dead, s.Object)
		}
	}
	for some := range slices.Chunk(dead, cleanStep) {
		if err := c.carryOut(ctx, v, "purge", compactionPlan{sources: some}); err != nil {
			return err
		}
	}
	return c.purgeSets(ctx, v, sets)
}

// deleteAllNow deletes the objects that are destroyed by now. Those that a rebuild has marked for a later time stay.
func (c *cleaner) deleteAllNow(ctx context.Context) error {
	if err := c.turn.take(ctx); err != nil {
		return err
	}
	defer c.turn.give()
	if c.owns != nil {
		if err := c.owns(ctx); err != nil {
			return err
		}
	}
	v := c.catalog.View()
	due := slices.DeleteFunc(slices.Clone(v.Destroyed(math.MaxInt32)), func(d catalog.DestroyedObject) bool { return d.MarkedMs > v.ClockMs() })
	var done CleanedEvent
	var failure error
	for step := range slices.Chunk(due, cleanStep) {
		failure = errors.Join(failure, c.step(ctx, step, &done))
	}
	if done.Deleted+done.Failed > 0 {
		c.events.cleaned(done)
	}
	if done.Failed > 0 {
		failure = errors.Join(failure, fmt.Errorf("%d objects were not deleted: %w", done.Failed, done.Err))
	}
	return failure
}

// leftByErase returns the keys of what crashes and recoveries have set aside: objects of the node's earlier logs that were never
// acknowledged, the objects of damaged logs, and duplicates. Damaged data objects, which cannot be rewritten, come last.
func (e *Engine) leftByErase(ctx context.Context) (keys []string, err error) {
	o := e.options
	if _, err := e.removeEndedEpochs(ctx, e.node, e.prefix); err != nil {
		return nil, err
	}
	for _, store := range o.logStores() {
		left, err := e.leftOfLogs(ctx, Retrying(store))
		if err != nil {
			return nil, err
		}
		keys = append(keys, left...)
	}
	v := o.Catalog.View()
	for _, d := range v.Destroyed(math.MaxInt32) {
		if d.MarkedMs > v.ClockMs() {
			keys = append(keys, format.DataKey(o.Namespace, d.Object))
		}
	}
	for _, id := range e.compact.damaged.current() {
		keys = append(keys, format.DataKey(o.Namespace, id))
	}
	return keys, nil
}

// leftOfLogs returns the keys of a store's objects of earlier and of damaged logs that may hold records.
func (e *Engine) leftOfLogs(ctx context.Context, store objstore.Store) (keys []string, err error) {
	for _, prefix := range []string{e.prefix.String(), SalvagedPrefix} {
		for object, err := range objstore.Objects(ctx, store.List, prefix) {
			if err != nil {
				return nil, err
			}
			key, err := e.prefix.Parse(object.Key)
			current := err == nil && key.Epoch >= e.node.Epoch
			isLeft := !current && object.Size > wal.EmptiedSize
			if current && key.Epoch == e.node.Epoch && object.Size > wal.EmptiedSize {
				isLeft, err = e.deleteAgain(ctx, store, object.Key, key.Start)
				if err != nil {
					return nil, err
				}
			}
			if isLeft {
				keys = append(keys, object.Key)
			}
		}
	}
	return keys, nil
}

// current returns the objects that are left out now.
func (d *damagedObjects) current() (ids []catalog.ObjectID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, found := range d.found {
		if time.Now().Before(found.until) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}
