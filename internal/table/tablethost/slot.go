package tablethost

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/meta"
)

const (
	minBackoff, maxBackoff = 50 * time.Millisecond, 10 * time.Second
	// finalSnapshotTimeout bounds how long a snapshot of current rows delays a handover.
	finalSnapshotTimeout = 5 * time.Second
)

// slot is a bucket that this node leads, with one goroutine that owns its tablets.
type slot struct {
	id    meta.BucketID
	stop  context.CancelFunc
	wake  chan struct{}
	hurry chan struct{} // like wake, but also ends the pause after a step of maintenance
	done  chan struct{} // closed when the goroutine has ended
	// recurring is set if callers have needed the bucket again soon after it was closed.
	recurring bool

	// Guarded by Host.mu.
	slotState
	opening time.Time // when the running attempt to open began, or zero
	holders int
	used    time.Time // when a caller last asked for the bucket or released it
	evicted time.Time // when the bucket was told to free its memory, unless it is used after that
	urgent  bool      // others wait for that memory
}

type slotState struct {
	open *Bucket
	err  error // of the last attempt to open
}

func (s *slot) poke() { signal(s.wake) }

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// ensure starts a bucket's goroutine unless it runs. The caller holds h.mu.
func (h *Host) ensure(id meta.BucketID) {
	if h.slots[id] != nil || h.closed || h.life.Err() != nil {
		return
	}
	ctx, stop := context.WithCancel(h.life)
	s := &slot{id: id, stop: stop, wake: make(chan struct{}, 1), hurry: make(chan struct{}, 1), done: make(chan struct{})}
	s.recurring = id.Partition == meta.NoPartition && time.Since(h.idle[id].unusedAt) < recurringIdleTime
	h.slots[id] = s
	delete(h.idle, id)
	h.running.Go(func() {
		h.run(ctx, s)
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.slots, id)
		close(s.done)
		h.wakeAwaiting(id)
		if view := h.o.Meta.View(); h.leads(view, id) && !view.OpensOnDemand(id.Table) { // it came back while it was closing
			h.ensure(id)
		}
	})
}

func (h *Host) publish(s *slot, state slotState) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s.slotState = state
	s.opening = time.Time{}
	h.wakeAwaiting(s.id)
}

func (h *Host) run(ctx context.Context, s *slot) {
	for failures := 0; ctx.Err() == nil; failures++ {
		h.mu.Lock()
		s.opening = time.Now()
		h.mu.Unlock()
		b, err := h.open(ctx, s)
		h.recordDamage(ctx, s.id, err)
		if err == nil {
			opened := time.Now()
			b.host, b.slot = h, s
			h.publish(s, slotState{open: b})
			if superseded(h.o.Meta.View(), s.id, b) { // too early for Reconcile to see it
				s.stop()
			}
			err = h.maintain(ctx, s, b)
			h.publish(s, slotState{})
			h.close(s.id, b)
			if time.Since(opened) > maxBackoff {
				failures = 0
			}
		} else if ctx.Err() == nil {
			h.publish(s, slotState{err: err})
		}
		h.discharge(s)
		if !h.leads(h.o.Meta.View(), s.id) {
			s.stop()
		}
		if ctx.Err() == nil {
			h.o.Log.Warn("bucket is offline; opening it again", "bucket", s.id, "error", err)
		}
		_ = backoff.Sleep(ctx, backoff.Policy{Min: minBackoff, Max: maxBackoff}.Delay(failures))
	}
}

func (h *Host) close(id meta.BucketID, b *Bucket) {
	var err error
	_, exists := h.o.Meta.View().Bucket(id)
	healthy := b.Err() == nil
	h.mu.Lock()
	_, idle := h.idle[id] // stopIfIdle has stored what is needed
	h.mu.Unlock()
	if b.KV != nil {
		skipsSnapshot := idle || (b.KV.IsCheapToReplay() && isClusterStopping(h.o.Meta.View()))
		if exists && healthy && !skipsSnapshot {
			ctx, cancel := context.WithTimeout(h.life, finalSnapshotTimeout)
			semaphore := h.snapshots
			if b.KV.IsCheapToReplay() { // it mostly waits for the store, and so do the bucket's writers
				semaphore = h.opens
			}
			err = limited(ctx, semaphore, b.KV.FinalSnapshot)
			if ctx.Err() != nil {
				err = nil // expected with many buckets
			}
			cancel()
		}
		err = errors.Join(err, b.KV.Close(), h.discardUnwanted(id, b.KV))
	}
	if err = errors.Join(err, b.Log.Close(h.life)); err != nil && exists && healthy {
		h.o.Log.Warn("bucket was not closed cleanly; its next open replays more of the log", "bucket", id, "error", err)
	}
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
