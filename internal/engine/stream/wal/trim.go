package wal

import (
	"context"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/invariant"
	"github.com/tidemark-io/tidemark/internal/base/journalhint"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/objstore"
)

// walLedger tracks which objects of this epoch's WAL are stored, up to where their records are committed, and which of
// them may therefore be deleted (3.7). It does no I/O and reads no clock; its owner locks it.
//
//	                     trim, persisted in a later object
//	[first] [covered] [covered] | [acknowledged] [acknowledged] [newest]
//	 never   deletable                                           never: it carries the trim
//
// The first object stays as long as the epoch: a process with the same epoch, because metadata was copied or went back in
// time, begins where this one began, and must meet what this one wrote. Once it is covered it is replaced by one
// without records, which may have been trimmed since.
type walLedger struct {
	objects   []walStored // those that are not deleted, in the order of their windows
	first     int64       // the window of the first object, -1 before there is one
	emptied   bool        // the first object has been replaced
	trim      int64       // the newest record up to which everything is committed, inclusive
	persisted int64       // the greatest trim offset that an acknowledged object carries, or the last offset before the log's start
}

// walStored is an object whose records were acknowledged.
type walStored struct {
	window int64
	// last is the offset of the last record in the object; lastData of the last one that is not a sentinel, or -1.
	last, lastData int64
	// lastAcked is the offset of the data record that was acknowledged last, which need not be the last one in the object:
	// frames are sorted, acknowledgements are not (WAL-4, WAL-7).
	lastAcked int64
	// at is when it was known to be stored.
	at time.Time
}

func newWALLedger() *walLedger { return &walLedger{first: -1, trim: -1, persisted: -1} }

// stored records that an object is acknowledged. It reports whether more objects may be deleted now.
func (l *walLedger) stored(g *Group, now time.Time) (covers bool) {
	o := walStored{window: g.Window, lastData: -1, lastAcked: -1, at: now}
	for _, item := range g.Items {
		o.last = max(o.last, item.offset)
		if !item.record.IsSentinel() {
			o.lastData, o.lastAcked = max(o.lastData, item.offset), item.offset
		}
	}
	l.objects = append(l.objects, o)
	if l.first < 0 {
		l.first = o.window
	}
	covers = g.trim > l.persisted
	l.persisted = max(l.persisted, g.trim)
	return covers
}

// committed records that all records acknowledged up to the one at offset, inclusive, are committed. It returns the trim
// offset in force and whether it moved (WAL-19).
//
// Only objects whose records are all committed count: another record of the same object may lie below this one and be
// acknowledged, and committed, after it (F-07).
func (l *walLedger) committed(offset int64) (trim int64, moved bool) {
	before := l.trim
	window := offset - offset%format.Window
	for _, o := range l.objects {
		if o.window > window || o.window == window && o.lastAcked != offset {
			break
		}
		l.trim = max(l.trim, o.lastData)
	}
	return l.trim, l.trim > before
}

// skipEmpty moves the trim offset over the objects that follow it and hold only sentinels, and returns it.
//
// It stops at an object that was stored after the last proof of the node's epoch, since a takeover may have begun before that. A
// listing can miss an object that is created or deleted while it runs. If a writer went on replacing its newest object, both listings
// of a takeover could miss all of them, and the takeover would put its fence at a window that the writer has already passed. A commit
// needs no such check, since the catalog refuses it once a takeover has begun.
func (l *walLedger) skipEmpty(proof time.Time) int64 {
	covered := sort.Search(len(l.objects), func(i int) bool { return l.objects[i].last > l.trim })
	for _, o := range l.objects[covered:] {
		if o.lastData > l.trim || o.at.After(proof) {
			break
		}
		if o.lastData < 0 {
			l.trim = max(l.trim, o.last)
		}
	}
	return l.trim
}

// mayEmptyFirst reports whether the first object is covered and has not been replaced yet.
func (l *walLedger) mayEmptyFirst() bool {
	return !l.emptied && len(l.objects) > 1 && l.objects[0].last <= l.persisted
}

// deletable returns the windows whose objects may be removed: a later object that is acknowledged carries a trim offset
// that covers them (WAL-21). The newest one stays (WAL-22), and so does the first one.
func (l *walLedger) deletable() []int64 {
	var windows []int64
	for _, o := range l.objects[:max(0, len(l.objects)-1)] {
		if o.last <= l.persisted && o.window != l.first {
			windows = append(windows, o.window)
		}
	}
	return windows
}

// deleted forgets the objects of some windows, which are in order.
func (l *walLedger) deleted(windows []int64) {
	l.objects = slices.DeleteFunc(l.objects, func(o walStored) bool {
		_, isDeleted := slices.BinarySearch(windows, o.window)
		return isDeleted
	})
}

// Trimmer keeps a WAL short: it persists the trim offset when no append does, and deletes what is covered. It never
// holds up an append.
type Trimmer struct {
	Writer  *Writer
	events  TrimEvents
	persist time.Duration // how soon a trim offset must be in an object (WAL-20)
	failed  func(error)   // a sentinel was not stored: the log has failed
	news    chan struct{} // holds a token when there may be something to do

	mu struct {
		sync.Mutex
		ledger *walLedger
	}
}

// DeleteRetry is when a failed delete is retried, unless a trim comes first (WAL-23).
const DeleteRetry = 10 * time.Second

// NewTrimmer returns a trimmer that does nothing until it is run.
func NewTrimmer(events TrimEvents, persist time.Duration, failed func(error)) *Trimmer {
	t := &Trimmer{events: events, persist: persist, failed: failed, news: make(chan struct{}, 1)}
	t.mu.ledger = newWALLedger()
	return t
}

// Stored is called by the writer for each stored group.
func (t *Trimmer) Stored(g *Group) {
	t.mu.Lock()
	if invariant.Enabled {
		t.mu.ledger.checkStored(g)
	}
	covers := t.mu.ledger.stored(g, time.Now())
	t.mu.Unlock()
	if covers { // for each group it would scan the whole log, while callers wait for their answers
		t.tell()
	}
}

// Committed records that a block is committed whose last record has the offset.
func (t *Trimmer) Committed(offset int64) {
	t.mu.Lock()
	if invariant.Enabled {
		t.mu.ledger.checkCommitted(offset)
	}
	trim, moved := t.mu.ledger.committed(offset)
	t.mu.Unlock()
	if moved {
		t.Writer.trim(trim)
		t.tell()
	}
}

// Barrier submits a sentinel, as [Writer.Submit] does a record. No commit ever covers an object that holds only sentinels,
// so each barrier trims those before it that it may.
func (t *Trimmer) Barrier(acked func(offset int64, err error)) error {
	proof := t.Writer.hooks.Proof()
	t.mu.Lock()
	trim := t.mu.ledger.skipEmpty(proof)
	t.mu.Unlock()
	t.Writer.trim(trim)
	return t.Writer.Submit(format.Sentinel(), acked)
}

func (t *Trimmer) tell() {
	select {
	case t.news <- struct{}{}:
	default:
	}
}

// Run works until ctx ends.
func (t *Trimmer) Run(ctx context.Context) {
	var persistAt, deleteAt time.Time // zero: nothing waits
	var tried int64                   // the persisted trim offset when a delete failed last
	for {
		now := time.Now()
		switch {
		case t.Writer.carriesTrim():
			persistAt = time.Time{}
		case persistAt.IsZero():
			persistAt = now.Add(t.persist)
		case !now.Before(persistAt):
			t.submitSentinel()
			persistAt = now.Add(t.persist)
		}
		if persisted := t.persisted(); deleteAt.IsZero() || !now.Before(deleteAt) || persisted != tried {
			deleteAt, tried = time.Time{}, persisted
			deleted := t.deleteCovered(ctx)
			emptied := t.emptyFirst(ctx)
			if !deleted || !emptied {
				deleteAt = time.Now().Add(DeleteRetry)
			}
		}
		select {
		case <-t.news:
		case <-until(persistAt):
		case <-until(deleteAt):
		case <-ctx.Done():
			return
		}
	}
}

// persisted returns the trim offset up to which objects may be deleted.
func (t *Trimmer) persisted() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.ledger.persisted
}

// until returns a channel that receives at a time, or never for the zero time.
func until(at time.Time) <-chan time.Time {
	if at.IsZero() {
		return nil
	}
	return time.After(time.Until(at))
}

// submitSentinel makes the log write the trim offset (WAL-20). If the log refuses it, it has failed, and reports that
// elsewhere.
func (t *Trimmer) submitSentinel() {
	_ = t.Writer.Submit(format.Sentinel(), func(_ int64, err error) {
		if err != nil {
			t.failed(err)
		}
	})
}

// deleteCovered removes what may be removed; false if something was left that should be gone (WAL-23).
func (t *Trimmer) deleteCovered(ctx context.Context) bool {
	t.mu.Lock()
	windows, persisted := t.mu.ledger.deletable(), t.mu.ledger.persisted
	if invariant.Enabled {
		t.mu.ledger.checkDeletable(windows)
	}
	t.mu.Unlock()
	all := true
	for part := range slices.Chunk(windows, objstore.MaxPage) { // so that a retry repeats only the parts that failed
		if !t.deleteWindows(ctx, part, persisted) {
			all = false
		}
	}
	return all
}

func (t *Trimmer) deleteWindows(ctx context.Context, windows []int64, persisted int64) bool {
	if err := t.Writer.awaitHedged(ctx, windows[len(windows)-1]); err != nil {
		return false
	}
	keys := make([]string, len(windows))
	for i, window := range windows {
		keys[i] = t.Writer.key(window)
	}
	if err := t.Writer.store.Delete(ctx, keys...); err != nil { // deleting a missing object again costs nothing
		if t.events.DeleteFailed != nil && ctx.Err() == nil {
			t.events.DeleteFailed(FailedEvent{err})
		}
		return false
	}
	t.mu.Lock()
	t.mu.ledger.deleted(windows)
	t.mu.Unlock()
	if t.events.Deleted != nil {
		t.events.Deleted(WALDeletedEvent{Keys: keys, Trim: persisted})
	}
	return true
}

// emptyFirst replaces the epoch's first object by one without records once it is covered; false if that failed. The mark
// makes it differ from every first object that a writer puts, so that a second writer of the epoch still finds it foreign.
func (t *Trimmer) emptyFirst(ctx context.Context) bool {
	t.mu.Lock()
	due, window := t.mu.ledger.mayEmptyFirst(), t.mu.ledger.first
	t.mu.Unlock()
	if !due {
		return true
	}
	w := t.Writer
	header := format.WALHeader{Start: window, Node: w.prefix.Node, Epoch: w.epoch, Trim: -1}
	object := format.EncodeWALObject(header, []format.Record{format.Sentinel(), format.WALMark(window)})
	if err := w.store.Put(journalhint.With(ctx, w.journal), w.key(window), object); err != nil {
		if t.events.DeleteFailed != nil && ctx.Err() == nil {
			t.events.DeleteFailed(FailedEvent{err})
		}
		return false
	}
	t.mu.Lock()
	t.mu.ledger.emptied = true
	t.mu.Unlock()
	return true
}

// EmptiedSize is the length of an epoch's first object once its records have been removed.
const EmptiedSize = FenceSize + format.MarkSize
