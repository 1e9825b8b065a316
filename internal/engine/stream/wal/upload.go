package wal

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/storeretry"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/objstore"
)

// upload is a group's object on its way to the store. Its tries follow one another, and one hedge may run beside them.
// The first request to succeed acknowledges the group. Only a try can fail the log.
//
// The request that loses is not cancelled, since a cancelled one can still take effect and its end would be unknown. The object is
// not deleted before that request has ended, so the request finds the key taken; see [Writer.awaitHedged].
type upload struct {
	group    *Group
	key      string
	object   []byte
	isStored atomic.Bool
	triesEnd chan struct{} // closed after the last try
}

// upload stores a group, however often that takes, and handles the outcome (3.5).
func (w *Writer) upload(g *Group) {
	header := format.WALHeader{Start: g.Window, Node: w.prefix.Node, Epoch: w.epoch, Trim: g.trim}
	u := &upload{group: g, key: w.key(g.Window), triesEnd: make(chan struct{})}
	u.object = format.EncodePooledWALObject(w.pool, header, g.object())
	defer close(u.triesEnd)
	defer w.reportWhileSlow()()
	cancelHedge := w.hedgeLater(u)
	isRetry := false
	policy := storeretry.Policy{
		Also: func(err error) bool { return errors.Is(err, objstore.ErrNotFound) }, // the object that took the key is gone
		Retried: func(try int, delay time.Duration, err error) {
			isRetry = true
			w.noteRetry(u, PutRetriedEvent{Key: u.key, Try: try, Delay: delay, Err: err})
			w.noteFailure(err)
		},
	}
	var began time.Time // of the last try
	// The age is checked before each try, which a store that retried by itself would not do.
	err := policy.Do(w.ctx, func() error {
		if err := w.awaitTurn(g); err != nil {
			return err
		}
		began = time.Now()
		if u.isStored.Load() {
			return nil
		}
		if isRetry {
			if err := w.mu.queue.checkAge(g, began); err != nil { // reads only fields that never change
				return err
			}
		}
		return w.put(u)
	})
	isOnlyRequest := cancelHedge() && !isRetry
	_, isFenced := errors.AsType[*WALFencedError](err)
	switch {
	case err == nil:
		if isOnlyRequest { // any other may still be reading the buffer
			w.pool.Put(u.object)
		}
		w.succeed(u, began)
	case isFenced:
		w.Fail(err)
	case w.ctx.Err() != nil: // fail or close has notified the callers
	default:
		w.Fail(fmt.Errorf("%w: %w", ErrWALFailed, err))
	}
}

// put is one request. An object that has the key already was written by another request of the upload, or by another writer.
// Once the upload has succeeded, the answer no longer matters.
func (w *Writer) put(u *upload) error {
	err := w.store.PutIfAbsent(w.ctx, u.key, u.object)
	if errors.Is(err, objstore.ErrThrottled) {
		w.mu.Lock()
		w.mu.hedges.throttled(time.Now())
		w.mu.Unlock()
	}
	if errors.Is(err, objstore.ErrExists) && !u.isStored.Load() {
		err = w.compare(u)
	}
	if u.isStored.Load() {
		return nil
	}
	return err
}

// compare returns nil if the store has the upload's own bytes under its key.
func (w *Writer) compare(u *upload) error {
	found, err := w.store.Get(w.ctx, u.key)
	if err == nil && !bytes.Equal(found, u.object) {
		return &WALFencedError{Key: u.key, ByEpoch: epochIn(u.key, found)}
	}
	return err
}

func epochIn(key string, object []byte) int64 {
	h, err := format.DecodeWALHeader(key, int64(len(object)), object)
	if err != nil {
		return -1
	}
	return h.Epoch
}

// succeed finishes the group for a request that began at a time, unless another request has done so. It reports whether it did.
func (w *Writer) succeed(u *upload, began time.Time) (isFirst bool) {
	if u.isStored.Swap(true) {
		return false
	}
	w.finish(u.group, time.Since(began))
	return true
}

// hedgeLater hedges an upload once it is slow. cancel prevents that, and reports whether it was in time.
func (w *Writer) hedgeLater(u *upload) (cancel func() bool) {
	w.mu.Lock()
	delay, isKnown := w.mu.hedges.delay(u.group.Size)
	w.mu.Unlock()
	if !isKnown {
		return func() bool { return true }
	}
	w.all.Add(1)
	timer := time.AfterFunc(delay, func() {
		defer w.all.Done()
		w.hedge(u)
	})
	return func() bool {
		isInTime := timer.Stop()
		if isInTime {
			w.all.Done()
		}
		return isInTime
	}
}

// hedge sends an upload's object once more, if the policy allows it. It returns when all requests of the upload have ended.
func (w *Writer) hedge(u *upload) {
	g, began, ended := u.group, time.Now(), make(chan struct{})
	w.mu.Lock()
	// A group is acknowledged under the lock, after isStored is set. So whoever deletes its object sees the entry in hedged.
	_, isFailing := w.mu.retried[g]
	isWanted := !u.isStored.Load() && !isFailing && w.mu.failed == nil && w.mu.queue.checkAge(g, began) == nil
	if !isWanted || !w.mu.hedges.begin(g.Size, began) {
		w.mu.Unlock()
		return
	}
	w.mu.hedged[g.Window] = ended
	w.mu.Unlock()

	hasWon := false
	if err := w.put(u); err == nil {
		hasWon = w.succeed(u, began)
	}
	w.mu.Lock()
	w.mu.hedges.judge(hasWon)
	w.mu.Unlock()
	if w.hooks.Hedged != nil {
		w.hooks.Hedged(hasWon)
	}

	<-u.triesEnd
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.hedges.end(g.Size)
	delete(w.mu.hedged, g.Window)
	close(ended)
}

// awaitHedged waits until the acknowledged objects up to a window have no request under way, which would create them again if
// they were deleted. The store's deadline bounds that. The error is the context's.
func (w *Writer) awaitHedged(ctx context.Context, last int64) error {
	var pending []chan struct{}
	w.mu.Lock()
	for window, ended := range w.mu.hedged {
		if window <= last {
			pending = append(pending, ended)
		}
	}
	w.mu.Unlock()
	for _, ended := range pending {
		select {
		case <-ended:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// retriedPut describes a group that is not stored after at least one try.
type retriedPut struct {
	since time.Time // the first failure
	cause error     // the last one
}

func (w *Writer) noteRetry(u *upload, e PutRetriedEvent) {
	w.mu.Lock()
	if u.isStored.Load() { // by the hedge, so nothing would remove the entry
		w.mu.Unlock()
		return
	}
	since := time.Now()
	if earlier, isKnown := w.mu.retried[u.group]; isKnown {
		since = earlier.since
	}
	w.mu.retried[u.group] = retriedPut{since: since, cause: e.Err}
	w.mu.Unlock()
	if w.hooks.Retried != nil {
		w.hooks.Retried(e)
	}
}

// Stalled returns the last error of a PUT that has been failing for at least d and is still being repeated, or nil.
func (w *Writer) Stalled(d time.Duration) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, put := range w.mu.retried {
		if w.ctx.Err() == nil && time.Since(put.since) >= d {
			return put.cause
		}
	}
	return nil
}
