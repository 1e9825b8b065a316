package wal

import (
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream/pace"
)

// slowPut is after how long, and then how often, an unfinished PUT is reported to [Hooks.Slow].
const slowPut = time.Second

// reportWhileSlow calls the hook for a slow PUT until stop is called.
func (w *Writer) reportWhileSlow() (stop func()) {
	if w.hooks.Slow == nil {
		return func() {}
	}
	var mu sync.Mutex
	var timer *time.Timer // nil once it is stopped
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(slowPut, func() {
		mu.Lock()
		defer mu.Unlock()
		if timer != nil {
			w.hooks.Slow()
			timer.Reset(slowPut)
		}
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		timer.Stop()
		timer = nil
	}
}

// slowDown lets only the oldest group go out, and one more for each that is acknowledged. In a full store, later groups could otherwise
// take all the space that is freed. They can be neither acknowledged nor deleted while an earlier one is missing, so it would stay full.
func (q *walQueue) slowDown() { q.inflight = 1 }

// noteFailure follows a PUT that will be retried. Stores differ in how they say that they are full, so any failure slows the log down.
func (w *Writer) noteFailure(err error) {
	isFull := errors.Is(err, syscall.ENOSPC)
	if w.hooks.Slow == nil && !isFull {
		return
	}
	w.mu.Lock()
	w.mu.queue.slowDown()
	w.mu.Unlock()
	if isFull && w.hooks.Full != nil { // no need to wait until it counts as slow
		w.hooks.Full()
	}
}

// awaitTurn returns when a group may be sent again. The error says that the log has ended.
func (w *Writer) awaitTurn(g *Group) error {
	for {
		w.mu.Lock()
		if int64(slices.Index(w.mu.queue.sealed, g)) < w.mu.queue.inflight {
			w.mu.Unlock()
			return nil
		}
		if w.mu.turn == nil {
			w.mu.turn = make(chan struct{})
		}
		turn := w.mu.turn
		w.mu.Unlock()
		if err := pace.Await(w.ctx, turn); err != nil {
			return err
		}
	}
}

// passTurnLocked follows an acknowledgement.
func (w *Writer) passTurnLocked() {
	if w.mu.turn != nil {
		close(w.mu.turn)
		w.mu.turn = nil
	}
}

// HasUncommitted reports whether an acknowledged record is not committed yet.
func (t *Trimmer) HasUncommitted() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.mu.ledger
	return slices.ContainsFunc(l.objects, func(o walStored) bool { return o.lastData > l.trim })
}

// NextStart returns the window of the oldest object with an uncommitted record, or else of the newest object. It reports whether a log
// that began there would allow more deletes.
func (t *Trimmer) NextStart() (window int64, isLater bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.mu.ledger
	for _, o := range l.objects {
		window = o.window
		if o.lastData > l.trim {
			break
		}
	}
	return window, slices.ContainsFunc(l.objects, func(o walStored) bool { return o.window < window && o.last > l.persisted })
}

// StartsAt records that the catalog has a window from [Trimmer.NextStart] as the log's start, so that the objects before it are deleted.
func (t *Trimmer) StartsAt(window int64) {
	t.mu.Lock()
	t.mu.ledger.persisted = max(t.mu.ledger.persisted, window-1)
	t.mu.Unlock()
	t.tell()
}
