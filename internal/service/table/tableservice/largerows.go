package tableservice

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// An ordinary scan holds about 2 MiB. One of large rows holds many times that, so it reserves memory for each batch, from before the
// read until its reader has taken the batch.

const (
	largeBatchBytes, largeRowBytes = 4 << 20, 1 << 20
	// largeCopies counts a batch as it is stored, decoded, and encoded for its reader.
	largeCopies = 3
	// largeSizeLife is for how long the scans of a table expect a large batch after the last one.
	largeSizeLife = time.Minute
	// largeRowsWait is how long a scan waits while no reader takes its batch.
	largeRowsWait = time.Minute
)

var errNoScanMemory = Errorf(Exhausted,
	"other reads of large rows have held the server's memory for %s; finish or close them, or raise memory-limit", largeRowsWait)

// IsLargeBatch reports whether a scan reserves memory for a batch. [Output.Send] should then return only once it has let go of it.
func IsLargeBatch(bytes, rows int64) bool {
	return bytes > largeBatchBytes || (rows > 0 && bytes/rows >= largeRowBytes)
}

// scanRank orders scans as their readers consume them: by the start of the call, and then by the position among its buckets.
type scanRank struct {
	call uint64
	part int
}

func (r scanRank) isBefore(other scanRank) bool {
	return r.call < other.call || (r.call == other.call && r.part < other.part)
}

var lastScanCall atomic.Uint64

type scanRankKey struct{}

// withRank makes the scans under ctx reserve memory. The scans of jobs have no rank, since jobs have budgets of their own.
func withRank(ctx context.Context, rank scanRank) context.Context {
	return context.WithValue(ctx, scanRankKey{}, rank)
}

func newRank() scanRank { return scanRank{call: lastScanCall.Add(1)} }

// withPart gives a scan its place among those of its call, if that has a rank.
func withPart(ctx context.Context, part int) context.Context {
	rank, isRanked := ctx.Value(scanRankKey{}).(scanRank)
	if !isRanked {
		return ctx
	}
	return withRank(ctx, scanRank{call: rank.call, part: part})
}

// largeRows is a budget for large batches. It is safe for concurrent use.
//
// A client opens the scans of several buckets, and reads them one after the other. The later ones keep their batches until their turn,
// and could hold the whole budget while the first one waits. So the scan that ranks before all that hold or wait may exceed it.
type largeRows struct {
	capacity int64 // bytes; 0 is no bound

	mu       sync.Mutex
	held     int64
	holders  []*scanMemory
	waiters  []*scanMemory // in the order of arrival
	released time.Time     // the last time
	sizes    map[scanSubject]largeSize
}

// scanSubject is a table or a topic.
type scanSubject struct {
	table uint64
	topic string
}

// largeSize is the last large batch of a subject.
type largeSize struct {
	bytes int64
	seen  time.Time
}

func newLargeRows(capacity int64) *largeRows {
	return &largeRows{capacity: capacity, sizes: map[scanSubject]largeSize{}}
}

func (b *largeRows) heldBytes() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.held
}

func (b *largeRows) expectedSize(subject scanSubject) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	if size, found := b.sizes[subject]; found && time.Since(size.seen) < largeSizeLife {
		return size.bytes
	}
	return 0
}

func (b *largeRows) noteSize(subject scanSubject, bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.sizes, func(_ scanSubject, size largeSize) bool { return time.Since(size.seen) >= largeSizeLife })
	b.sizes[subject] = largeSize{bytes: bytes, seen: time.Now()}
}

// grantLocked admits the waiters that fit, in order, and then the one that must not wait.
func (b *largeRows) grantLocked() {
	for len(b.waiters) > 0 && b.held+b.waiters[0].bytes <= b.capacity {
		b.admitLocked(0)
	}
	if len(b.waiters) == 0 {
		return
	}
	first := 0
	for i, waiter := range b.waiters {
		if waiter.rank.isBefore(b.waiters[first].rank) {
			first = i
		}
	}
	if !slices.ContainsFunc(b.holders, func(holder *scanMemory) bool { return holder.rank.isBefore(b.waiters[first].rank) }) {
		b.admitLocked(first)
	}
}

func (b *largeRows) admitLocked(i int) {
	m := b.waiters[i]
	b.waiters = slices.Delete(b.waiters, i, i+1)
	b.holders = append(b.holders, m)
	b.held += m.bytes
	close(m.granted)
}

// scanMemory is one scan's use of a budget. A nil one reserves nothing. It is not safe for concurrent use.
type scanMemory struct {
	budget  *largeRows
	ctx     context.Context
	rank    scanRank
	subject scanSubject
	// firstSize is a guess at the size of the first batch, or 0.
	firstSize int64

	bytes   int64 // that it holds or waits for
	granted chan struct{}
}

// open returns nil for a scan that reserves nothing.
func (b *largeRows) open(ctx context.Context, subject scanSubject) *scanMemory {
	rank, isRanked := ctx.Value(scanRankKey{}).(scanRank)
	if !isRanked || b.capacity == 0 {
		return nil
	}
	return &scanMemory{budget: b, ctx: ctx, rank: rank, subject: subject}
}

// guess takes the size of a whole log. Otherwise many scans that begin together would each read a large batch before they wait.
func (m *scanMemory) guess(bytes, rows int64) {
	if m != nil && rows > 0 && bytes/rows >= largeRowBytes {
		m.firstSize = bytes / rows
	}
}

// step runs f, which reads and sends some batches. If they are likely to be large, it first waits for their memory.
func (m *scanMemory) step(f func() error) error {
	if m == nil {
		return f()
	}
	defer m.release()
	size := max(m.firstSize, m.budget.expectedSize(m.subject))
	m.firstSize = 0
	if size > 0 && m.bytes == 0 { // a batch that was sent outside a step may have reserved it
		if err := m.acquire(size); err != nil {
			return err
		}
	}
	return f()
}

// cover takes the size of a batch that a step has read. If that is large and was not foreseen, it waits for its memory now.
func (m *scanMemory) cover(bytes, rows int64) error {
	if m == nil || !IsLargeBatch(bytes, rows) {
		return nil
	}
	m.budget.noteSize(m.subject, bytes)
	if m.bytes > 0 {
		return nil
	}
	return m.acquire(bytes)
}

func (m *scanMemory) acquire(batchBytes int64) error {
	b := m.budget
	b.mu.Lock()
	m.bytes = min(largeCopies*batchBytes, b.capacity/2) // a join reads one table while the other's scan is paused
	m.granted = make(chan struct{})
	b.waiters = append(b.waiters, m)
	b.grantLocked()
	b.mu.Unlock()
	for wait := largeRowsWait; wait > 0; {
		select {
		case <-m.granted:
			return nil
		case <-m.ctx.Done():
			m.release()
			return m.ctx.Err()
		case <-time.After(wait):
		}
		b.mu.Lock()
		wait = largeRowsWait - time.Since(b.released)
		b.mu.Unlock()
	}
	m.release()
	return errNoScanMemory
}

// release frees what the scan holds, or ends its wait.
func (m *scanMemory) release() {
	if m == nil || m.bytes == 0 {
		return
	}
	b := m.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := slices.Index(b.holders, m); i >= 0 {
		b.holders = slices.Delete(b.holders, i, i+1)
		b.held -= m.bytes
		b.released = time.Now()
	}
	b.waiters = slices.DeleteFunc(b.waiters, func(waiter *scanMemory) bool { return waiter == m })
	m.bytes = 0
	b.grantLocked()
}
