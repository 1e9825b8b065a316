package wal

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/bufpool"
	"github.com/tidemark-io/tidemark/internal/base/journalhint"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/objstore"
)

// Writer writes one epoch's WAL: it runs the uploads that a walQueue decides on, and acknowledges in order.
//
// It has one goroutine for deadlines, one for uploads, and one for each further request in flight; close waits for all. An acknowledgement runs in
// one of them, without the lock, one at a time and in the order of submission.
type Writer struct {
	store  objstore.Store
	prefix format.WALPrefix
	epoch  int64
	keys   string // begins the epoch's keys
	hooks  Hooks
	pool   *bufpool.Pool   // each upload owns the buffer of its object
	ctx    context.Context // ends the uploads
	cancel context.CancelFunc
	wake   chan struct{} // signals that the deadline has changed
	all    sync.WaitGroup

	journal *journalhint.Writer // in the context of the writer's puts
	uploads chan *Group         // to the goroutine for uploads, if that is idle

	mu struct {
		sync.Mutex
		queue      *walQueue
		retried    map[*Group]retriedPut
		hedges     hedgePolicy
		hedged     map[int64]chan struct{} // by window; closed and removed when the object's requests have all ended
		turn       chan struct{}           // nil unless a group waits to be sent again; closed when one is stored
		acks       []walAck
		delivering bool
		idle       chan struct{} // closed and replaced whenever nothing is in flight any more
		closing    bool
		failed     error
	}
}

// Hooks are the writer's callbacks to its owner. None may block or call the writer; all must be safe for concurrent
// use. Those that only report may be nil.
type Hooks struct {
	// Proof returns when the node's epoch was last known to be current.
	Proof func() time.Time
	// MayJournal is [journalhint.Writer.MayBegin]. With nil the log never has a journal.
	MayJournal func() bool
	// Stored reports an acknowledged group, before any of its records is. It runs under the writer's lock.
	Stored func(g *Group)
	// Retried reports a PUT that will be retried.
	Retried func(e PutRetriedEvent)
	// Slow reports once a second a PUT that has not ended. It is set for a store that can free itself by uploads; the log then also
	// slows down after any failure, see [walQueue.slowDown].
	Slow func()
	// Full reports a PUT that has found a disk full.
	Full func()
	// Hedged reports that the second request for a slow PUT has ended, and whether it was the first to succeed.
	Hedged func(hasWon bool)
}

type walAck struct {
	item *walItem
	err  error
}

// NewWriter begins the log of an epoch at a window.
func NewWriter(
	store objstore.Store, prefix format.WALPrefix, epoch, start int64, limits Limits, hooks Hooks,
) *Writer {
	w := &Writer{
		store: store, prefix: prefix, epoch: epoch, keys: prefix.Epoch(epoch), hooks: hooks, wake: make(chan struct{}, 1),
		pool: bufpool.New(limits.IdleBytes), uploads: make(chan *Group),
	}
	w.mu.queue = newWALQueue(limits, start)
	w.journal = &w.mu.queue.journal
	w.journal.MayBegin = func() bool { return hooks.MayJournal != nil && hooks.MayJournal() }
	w.ctx, w.cancel = context.WithCancel(journalhint.With(context.Background(), w.journal))
	w.mu.retried = map[*Group]retriedPut{}
	w.mu.hedges = newHedgePolicy(limits)
	w.mu.hedged = map[int64]chan struct{}{}
	w.mu.idle = make(chan struct{})
	w.all.Go(w.keepDeadlines)
	w.all.Go(w.keepUploading)
	return w
}

// Submit submits a record and returns immediately. acked is called when it is durable, with its logical offset, or
// with an error that matches [ErrWALFailed]. The payload must not change before that. [ErrOverCapacity],
// [ErrRecordTooLarge] and the failure of the log are returned, and then acked is not called.
func (w *Writer) Submit(r format.Record, acked func(offset int64, err error)) error {
	return w.SubmitLingering(r, 0, acked)
}

// SubmitLingering is [Writer.Submit] for a record that may wait so long for the next one; see [Limits.MaxLinger].
func (w *Writer) SubmitLingering(r format.Record, linger time.Duration, acked func(offset int64, err error)) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.mu.failed != nil:
		return w.mu.failed
	case w.mu.closing:
		return ErrClosed
	}
	before, _ := w.mu.queue.deadline()
	if err := w.mu.queue.submit(&walItem{record: r, linger: linger, acked: acked}, time.Now(), w.hooks.Proof()); err != nil {
		return err
	}
	w.startUploadsLocked()
	if due, waiting := w.mu.queue.deadline(); waiting && due != before {
		w.pokeLocked()
	}
	return nil
}

// Expedite seals the open group after [Limits.BlockedInterval], if a writer of the stream waits for it.
func (w *Writer) Expedite(stream catalog.StreamID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	before, _ := w.mu.queue.deadline()
	w.mu.queue.expedite(stream, time.Now(), w.hooks.Proof())
	w.startUploadsLocked()
	if due, waiting := w.mu.queue.deadline(); waiting && due != before {
		w.pokeLocked()
	}
}

// trim sets the trim offset that goes into the groups sealed from now on.
func (w *Writer) trim(offset int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.queue.setTrim(offset)
}

// Seal sends off the open group (WAL-2 c).
func (w *Writer) Seal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.queue.seal(time.Now(), w.hooks.Proof())
	w.startUploadsLocked()
}

// carriesTrim reports whether a sealed group carries the newest trim offset (WAL-20).
func (w *Writer) carriesTrim() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.queue.sealedTrim == w.mu.queue.trim
}

// NextWindow returns where the log's next group goes, and where the next log may begin once this one is closed.
func (w *Writer) NextWindow() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.queue.next
}

// Flush seals the open group and waits until nothing is in flight; it returns nil if the log still works then.
func (w *Writer) Flush(ctx context.Context) error {
	for {
		w.mu.Lock()
		w.mu.queue.seal(time.Now(), w.hooks.Proof())
		w.startUploadsLocked()
		err, done, idle := w.mu.failed, w.quietLocked(), w.mu.idle
		w.mu.Unlock()
		if done {
			return err
		}
		select {
		case <-idle:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Close refuses more records, flushes, and returns when all goroutines have ended. If ctx ends first, records in flight
// fail as after a crash.
func (w *Writer) Close(ctx context.Context) error {
	w.mu.Lock()
	w.mu.closing = true
	w.mu.Unlock()
	err := w.Flush(ctx)
	if err == nil {
		err = w.awaitHedged(ctx, math.MaxInt64) // the next epoch deletes the objects
	}
	if err != nil {
		w.Fail(fmt.Errorf("%w: closed before it was flushed: %w", ErrWALFailed, err))
	}
	w.cancel()
	w.all.Wait()
	return err
}

// quietLocked reports whether everything was acknowledged or failed, and every caller notified.
func (w *Writer) quietLocked() bool {
	return w.mu.queue.idle() && len(w.mu.acks) == 0 && !w.mu.delivering
}

func (w *Writer) pokeLocked() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// keepDeadlines seals the open group when its time has come.
func (w *Writer) keepDeadlines() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		w.mu.Lock()
		w.mu.queue.tick(time.Now(), w.hooks.Proof())
		w.startUploadsLocked()
		due, waiting := w.mu.queue.deadline()
		w.mu.Unlock()
		var expired <-chan time.Time // never, unless a group waits
		if waiting {
			timer.Reset(time.Until(due))
			expired = timer.C
		}
		select {
		case <-expired:
		case <-w.wake:
		case <-w.ctx.Done():
			return
		}
	}
}

func (w *Writer) startUploadsLocked() {
	for _, g := range w.mu.queue.takeUploads() {
		select {
		case w.uploads <- g:
		default:
			w.all.Go(func() { w.upload(g) })
		}
	}
}

// keepUploading spares most uploads a new goroutine, whose stack would have to grow.
func (w *Writer) keepUploading() {
	for {
		select {
		case g := <-w.uploads:
			w.upload(g)
		case <-w.ctx.Done():
			return
		}
	}
}

// key returns the key of a window's object.
func (w *Writer) key(window int64) string {
	return format.WindowKey(w.keys, window)
}

// finish records that a group is stored, by a request that took so long, and acknowledges what that completes.
func (w *Writer) finish(g *Group, took time.Duration) {
	w.mu.Lock()
	w.mu.hedges.stored(g.Size, took)
	delete(w.mu.retried, g)
	if w.mu.failed != nil {
		w.mu.Unlock()
		return // its records have failed
	}
	acked, err := w.mu.queue.finish(g, time.Now())
	w.passTurnLocked()
	for _, group := range acked {
		if w.hooks.Stored != nil {
			w.hooks.Stored(group)
		}
		for _, item := range group.Items {
			w.mu.acks = append(w.mu.acks, walAck{item, nil})
		}
	}
	if err != nil {
		w.failLocked(fmt.Errorf("%w: %w", ErrWALFailed, err))
	}
	w.mu.queue.tick(time.Now(), w.hooks.Proof()) // the open group may have waited for its turn
	w.startUploadsLocked()
	if _, waiting := w.mu.queue.deadline(); waiting {
		w.pokeLocked()
	}
	w.deliverAndUnlock()
}

// Fail ends the log: every record that is not acknowledged fails, in order (WAL-11).
func (w *Writer) Fail(err error) {
	w.mu.Lock()
	w.failLocked(err)
	w.deliverAndUnlock()
}

func (w *Writer) failLocked(err error) {
	if w.mu.failed != nil {
		return
	}
	w.mu.failed = err
	for _, item := range w.mu.queue.drain() {
		w.mu.acks = append(w.mu.acks, walAck{item, err})
	}
	w.cancel()
}

// deliverAndUnlock calls the acknowledgements that are due, unless another goroutine is doing so and will see them.
func (w *Writer) deliverAndUnlock() {
	if w.mu.delivering {
		w.mu.Unlock()
		return
	}
	w.mu.delivering = true
	for len(w.mu.acks) > 0 {
		acks := w.mu.acks
		w.mu.acks = nil
		w.mu.Unlock()
		for _, a := range acks {
			a.item.acked(a.item.offset, a.err)
		}
		w.mu.Lock()
	}
	w.mu.delivering = false
	if w.quietLocked() {
		close(w.mu.idle)
		w.mu.idle = make(chan struct{})
	}
	w.mu.Unlock()
}
