package tablethost

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// runner is what the goroutine of a slot does: it opens the bucket, maintains it and closes it, and begins again after a failure.
type runner struct {
	o        *Options
	life     context.Context
	stored   *storedState
	retainer *retainer
	slots    *slotTable
	opener   *opener

	snapshots, expiries chan struct{} // semaphores
}

func (rn *runner) run(ctx context.Context, s *slot) {
	for failures := 0; ctx.Err() == nil; failures++ {
		rn.slots.noteOpening(s)
		b, err := rn.opener.open(ctx, s)
		rn.recordDamage(ctx, s.id, err)
		if err == nil {
			opened := time.Now()
			b.slot, b.slots, b.retainer = s, rn.slots, rn.retainer
			rn.slots.publish(s, slotState{open: b})
			if superseded(rn.o.Meta.View(), s.id, b) { // too early for Reconcile to see it
				s.stop()
			}
			err = rn.maintain(ctx, s, b)
			rn.slots.publish(s, slotState{})
			rn.close(s.id, b)
			if time.Since(opened) > maxBackoff {
				failures = 0
			}
		} else if ctx.Err() == nil {
			rn.slots.publish(s, slotState{err: err})
		}
		rn.slots.discharge(s)
		if !rn.o.leads(rn.o.Meta.View(), s.id) {
			s.stop()
		}
		if ctx.Err() == nil {
			rn.o.Log.Warn("bucket is offline; opening it again", "bucket", s.id, "error", err)
		}
		_ = backoff.Sleep(ctx, backoff.Policy{Min: minBackoff, Max: maxBackoff}.Delay(failures))
	}
}

func (rn *runner) close(id meta.BucketID, b *Bucket) {
	var err error
	_, exists := rn.o.Meta.View().Bucket(id)
	healthy := b.Err() == nil
	idle := rn.slots.isIdle(id) // stopIfIdle has stored what is needed
	if b.KV != nil {
		skipsSnapshot := idle || (b.KV.IsCheapToReplay() && isClusterStopping(rn.o.Meta.View()))
		if exists && healthy && !skipsSnapshot {
			ctx, cancel := context.WithTimeout(rn.life, finalSnapshotTimeout)
			semaphore := rn.snapshots
			if b.KV.IsCheapToReplay() { // it mostly waits for the store, and so do the bucket's writers
				semaphore = rn.opener.opens
			}
			err = limited(ctx, semaphore, b.KV.FinalSnapshot)
			if ctx.Err() != nil {
				err = nil // expected with many buckets
			}
			cancel()
		}
		err = errors.Join(err, b.KV.Close(), rn.discardUnwanted(id, b.KV))
	}
	if !exists {
		rn.discardStaged(id)
	}
	if err = errors.Join(err, b.Log.Close(rn.life)); err != nil && exists && healthy {
		rn.o.Log.Warn("bucket was not closed cleanly; its next open replays more of the log", "bucket", id, "error", err)
	}
}

// discardUnwanted frees the local files of a closed bucket that was dropped or is idle. Those of one that has moved or
// failed, or whose node is stopping, may soon save a download.
func (rn *runner) discardUnwanted(id meta.BucketID, closed *kvtablet.Tablet) error {
	_, exists := rn.o.Meta.View().Bucket(id)
	if exists && !rn.slots.isIdle(id) {
		return nil
	}
	return closed.Discard()
}

// limited runs f while it holds a place in a semaphore.
func limited(ctx context.Context, semaphore chan struct{}, f func(context.Context) error) error {
	select {
	case semaphore <- struct{}{}:
		defer func() { <-semaphore }()
		return f(ctx)
	case <-ctx.Done():
		return ctx.Err()
	}
}
