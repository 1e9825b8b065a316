package tablethost

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/meta"
)

const (
	minBackoff, maxBackoff = 50 * time.Millisecond, 10 * time.Second
	// finalSnapshotTimeout bounds how long a snapshot of current rows delays a handover.
	finalSnapshotTimeout = 5 * time.Second
)

// slot is a bucket that this node leads, with one goroutine that owns its tablets.
type slot struct {
	id   meta.BucketID
	stop context.CancelFunc
	wake chan struct{}

	// Guarded by Host.mu.
	slotState
	retention tablet.Retention
}

type slotState struct {
	open *Bucket
	err  error // of the last attempt to open
}

func (s *slot) poke() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// ensure starts a bucket's goroutine unless it runs. The caller holds h.mu.
func (h *Host) ensure(id meta.BucketID, retention tablet.Retention) {
	s := h.slots[id]
	if s != nil && s.retention != retention {
		s.retention = retention
		s.poke()
	}
	if s != nil || h.closed || h.life.Err() != nil {
		return
	}
	ctx, stop := context.WithCancel(h.life)
	s = &slot{id: id, stop: stop, wake: make(chan struct{}, 1), retention: retention}
	h.slots[id] = s
	h.running.Go(func() {
		h.run(ctx, s)
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.slots, id)
		if h.leads(h.o.Meta.View(), id) { // it came back while it was closing
			h.ensure(id, s.retention)
		}
	})
}

func (h *Host) publish(s *slot, state slotState) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s.slotState = state
	h.notifyLocked()
}

func (h *Host) run(ctx context.Context, s *slot) {
	for backoff := minBackoff; ctx.Err() == nil; backoff = min(2*backoff, maxBackoff) {
		b, err := h.open(ctx, s.id)
		if err == nil {
			opened := time.Now()
			h.publish(s, slotState{open: b})
			err = h.maintain(ctx, s, b)
			h.publish(s, slotState{})
			h.close(s.id, b)
			if time.Since(opened) > maxBackoff {
				backoff = minBackoff
			}
		} else if ctx.Err() == nil {
			h.publish(s, slotState{err: err})
		}
		if ctx.Err() == nil && h.leads(h.o.Meta.View(), s.id) {
			h.o.Log.Warn("bucket is offline; opening it again", "bucket", s.id, "error", err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(backoff):
		}
	}
}

func (h *Host) close(id meta.BucketID, b *Bucket) {
	var err error
	_, exists := h.o.Meta.View().Bucket(id)
	healthy := b.Err() == nil
	if b.KV != nil {
		if exists && healthy {
			ctx, cancel := context.WithTimeout(h.life, finalSnapshotTimeout)
			if err = limited(ctx, h.snapshots, b.KV.Snapshot); ctx.Err() != nil {
				err = nil // expected with many buckets
			}
			cancel()
		}
		err = errors.Join(err, b.KV.Close())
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
