package wal

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/journalhint"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
)

// Limits are the settings of a WAL.
type Limits struct {
	// BatchBytes is how long the frames of a group may be, unless it is one frame.
	BatchBytes int
	// BatchInterval is the least time between two groups of an open log, unless they are full; with 0 the next group goes
	// out when the previous one is stored.
	BatchInterval time.Duration
	// BlockedInterval replaces BatchInterval, if it is shorter, for a group that a blocked writer waits for.
	BlockedInterval time.Duration
	// JournalSkipsInterval lets small groups, and those of a blocked writer, go out without an interval while the store has a journal.
	JournalSkipsInterval bool
	// MaxLinger bounds how long a group waits for more records if all of its own may linger.
	MaxLinger time.Duration
	// MaxUnflushed bounds the bytes of frames that are not acknowledged.
	MaxUnflushed int64
	// Inflight is how many windows the log may run ahead of the first one that is not acknowledged; at most 64.
	Inflight int64
	// MaxPutAge bounds how old the proof of the node's epoch may be when a group is acknowledged.
	MaxPutAge time.Duration
	// IdleBytes bounds the buffers that are kept for the next objects, and separately those of hedged PUTs.
	IdleBytes int64
	// HedgeAfter is the least time after which a slow PUT is sent a second time; with 0 none is.
	HedgeAfter time.Duration
}

// walItem is a record in flight. Its position in the log is known once its group is sealed.
type walItem struct {
	record format.Record
	offset int64
	linger time.Duration // how long it may wait for the next record
	// acked is called once, when the record is durable or its outcome is unknown for good.
	acked func(offset int64, err error)
}

// Group is the content of one PUT.
type Group struct {
	Window   int64
	Items    []*walItem // in the order of submission
	Size     int        // of the frames
	cost     int64      // of those that count against the capacity
	First    time.Time  // when the first record came
	proof    time.Time  // when the node's epoch was last known to be current, at the seal
	trim     int64
	acked    int64 // below this window everything was acknowledged at the seal; -1 if nothing was
	blocked  bool  // a writer can send no more until the group is acknowledged
	uploaded bool
	// lingerUntil is the time before which the group is not sealed, unless it is full or blocked; zero once a record may not linger.
	lingerUntil time.Time
}

// records returns the group's records in the order of their frames (WAL-4).
func (g *Group) records() []format.Record {
	records := make([]format.Record, len(g.Items))
	for i, item := range g.byPlace() {
		records[i] = item.record
	}
	return records
}

// object returns what the group's object holds: its records, and the mark behind them if there is one.
func (g *Group) object() []format.Record {
	records := g.records()
	if g.acked >= 0 && g.Size+format.MarkSize <= format.Window {
		records = append(records, format.WALMark(g.acked))
	}
	return records
}

func (g *Group) byPlace() []*walItem {
	items := slices.Clone(g.Items)
	slices.SortStableFunc(items, func(a, b *walItem) int {
		return cmp.Or(cmp.Compare(a.record.Stream, b.record.Stream), cmp.Compare(a.record.Base, b.record.Base))
	})
	return items
}

// walQueue decides which records form a group, when a group is sealed, which window it gets, which may be uploaded and
// which are acknowledged. It does no I/O and reads no clock; its owner locks it.
//
//	submit --> open group --seal--> sealed (in window order) --takeUploads--> in flight --finish--> popped from the head
type walQueue struct {
	limits     Limits
	journal    journalhint.Writer
	start      int64 // the window of the first group
	next       int64 // of the next one
	open       *Group
	sealed     []*Group // not acknowledged, oldest first
	started    int      // how many of sealed are in flight or done
	inflight   int64    // Limits.Inflight, or less after [walQueue.slowDown]
	unflushed  int64
	lastSeal   time.Time
	sealedOnce bool
	gather     walGather // of a log without an interval
	trim       int64     // for the groups that are sealed from now on
	sealedTrim int64     // is in the newest sealed group
}

func newWALQueue(limits Limits, start int64) *walQueue {
	return &walQueue{limits: limits, inflight: limits.Inflight, start: start, next: start, trim: -1, sealedTrim: -1}
}

// submit adds a record (WAL-1, WAL-9) and seals what is due. proof is the newest one of the node's epoch.
func (q *walQueue) submit(item *walItem, now, proof time.Time) error {
	size := format.FrameLen(item.record)
	if size > format.Window {
		return fmt.Errorf("%w: a frame of %d bytes", format.ErrRecordTooLarge, size)
	}
	// A record that is larger than the capacity may pass alone, so that it does not wait forever (F-42). A sentinel takes
	// no room, so that admitted records fit.
	cost := int64(size)
	if item.record.IsSentinel() {
		cost = 0
	}
	if q.unflushed > 0 && q.unflushed+cost > q.limits.MaxUnflushed {
		return ErrOverCapacity
	}
	if q.open != nil && q.open.Size+size > min(q.limits.BatchBytes, format.Window) {
		q.seal(now, proof)
	}
	if q.open == nil {
		q.open = &Group{First: now, lingerUntil: now}
	}
	if item.linger == 0 || q.open.lingerUntil.IsZero() {
		q.open.lingerUntil = time.Time{}
	} else {
		q.open.lingerUntil = now.Add(min(item.linger, q.limits.MaxLinger-now.Sub(q.open.First)))
	}
	q.open.Items = append(q.open.Items, item)
	q.open.Size += size
	q.open.cost += cost
	q.unflushed += cost
	q.tick(now, proof)
	return nil
}

// deadline is when the open group must be sealed; false if there is none (WAL-2 b), or if a group in flight completes
// first: sealing gains nothing then, and the open group may grow. Without an interval it is a little later when more
// records are expected, see [walGather].
func (q *walQueue) deadline() (time.Time, bool) {
	if q.open == nil || !q.mayUpload() {
		return time.Time{}, false
	}
	due := q.lastSeal.Add(q.interval())
	if !q.sealedOnce || due.Before(q.open.First) {
		due = q.open.First
	}
	if !q.open.blocked && due.Before(q.open.lingerUntil) {
		due = q.open.lingerUntil
	}
	if len(q.open.Items) < q.gather.expected && due.Before(q.gather.until) {
		due = q.gather.until
	}
	return due, true
}

// expedite records that a writer of the stream is blocked, and seals what is due. If the open group has neither a record
// of the stream nor a sentinel, which stands for a write that appends nothing, the writer does not wait for it.
func (q *walQueue) expedite(stream catalog.StreamID, now, proof time.Time) {
	if q.open == nil || q.open.blocked {
		return
	}
	q.open.blocked = slices.ContainsFunc(q.open.Items, func(item *walItem) bool {
		return item.record.Stream == stream || item.record.IsSentinel()
	})
	q.tick(now, proof)
}

// mayUpload reports whether a group that is sealed now could be uploaded at once (WAL-5). Without an interval groups go
// out one after the other: each takes what came while the previous one was stored.
func (q *walQueue) mayUpload() bool {
	if q.limits.BatchInterval == 0 {
		return len(q.sealed) == 0
	}
	return len(q.sealed) == 0 || q.next < q.sealed[0].Window+q.inflight*format.Window
}

// tick seals the open group if its deadline has come.
func (q *walQueue) tick(now, proof time.Time) {
	if due, ok := q.deadline(); ok && !now.Before(due) {
		q.seal(now, proof)
	}
}

// seal assigns a window to the open group and a position to each of its records (WAL-4).
func (q *walQueue) seal(now, proof time.Time) {
	g := q.open
	if g == nil {
		return
	}
	g.Window, g.proof, g.trim, g.acked = q.next, proof, q.trim, q.acked()
	offset := g.Window
	for _, item := range g.byPlace() {
		item.offset = offset
		offset += int64(format.FrameLen(item.record))
	}
	q.gather.end(len(g.Items))
	q.open, q.sealedTrim = nil, q.trim
	q.next += format.Window
	q.lastSeal, q.sealedOnce = now, true
	q.sealed = append(q.sealed, g)
}

// acked is the window below which everything is acknowledged, -1 if nothing is.
func (q *walQueue) acked() int64 {
	first := q.next
	if len(q.sealed) > 0 {
		first = q.sealed[0].Window
	}
	if first == q.start {
		return -1
	}
	return first
}

// takeUploads returns the sealed groups whose upload may start, and marks them as started (WAL-5).
func (q *walQueue) takeUploads() []*Group {
	first := q.started
	for q.started < len(q.sealed) && q.sealed[q.started].Window < q.sealed[0].Window+q.inflight*format.Window {
		q.started++
	}
	return slices.Clone(q.sealed[first:q.started])
}

// finish records that a group is stored, and returns the groups that are acknowledged by that, in order (WAL-6). A group
// whose proof is too old is not, nor is any after it: the error says so (WAL-12).
func (q *walQueue) finish(g *Group, now time.Time) (acked []*Group, err error) {
	g.uploaded = true
	for len(q.sealed) > 0 && q.sealed[0].uploaded {
		head := q.sealed[0]
		if err := q.checkAge(head, now); err != nil {
			return acked, err
		}
		q.sealed = q.sealed[1:]
		q.started--
		q.inflight = min(q.inflight+1, q.limits.Inflight)
		q.unflushed -= head.cost
		acked = append(acked, head)
	}
	if (q.limits.BatchInterval == 0 || q.skipsInterval()) && len(q.sealed) == 0 {
		q.gather.begin(countItems(acked), countItems([]*Group{q.open}), now.Sub(q.lastSeal), now)
	}
	return acked, nil
}

// countItems is how many records groups have; nil has none.
func countItems(groups []*Group) int {
	n := 0
	for _, g := range groups {
		if g != nil {
			n += len(g.Items)
		}
	}
	return n
}

// checkAge refuses a group whose proof has become too old, by either clock: one stops while a machine sleeps, the other
// moves when it is set.
func (q *walQueue) checkAge(g *Group, now time.Time) error {
	age := max(now.Sub(g.proof), now.Round(0).Sub(g.proof.Round(0)))
	if age > q.limits.MaxPutAge {
		return fmt.Errorf("the writer's epoch was last known to be current %v ago, at most %v are allowed", age, q.limits.MaxPutAge)
	}
	return nil
}

// drain removes all records that are not acknowledged, in the order of submission, when the log has failed (WAL-11).
func (q *walQueue) drain() []*walItem {
	var items []*walItem
	for _, g := range q.sealed {
		items = append(items, g.Items...)
	}
	if q.open != nil {
		items = append(items, q.open.Items...)
	}
	q.open, q.sealed, q.started, q.unflushed = nil, nil, 0, 0
	return items
}

// setTrim raises the trim offset; a lower one changes nothing (WAL-19).
func (q *walQueue) setTrim(offset int64) { q.trim = max(q.trim, offset) }

// idle reports whether nothing is in flight.
func (q *walQueue) idle() bool { return q.open == nil && len(q.sealed) == 0 }

// MaxInflight bounds how far a writer may run ahead of its first unfinished window; recovery relies on it (WAL-16).
const MaxInflight = 64
