// Package tails keeps the newest bytes of files that are appended to in memory. Readers find them there, and the files get them
// later, in large pieces.
//
// A log's lock is taken before that of its [Tail], and that before the lock of the [Pool]. Neither of the last two is held over I/O.
package tails

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/poison"
	"github.com/tidemark-io/tidemark/vfs"
)

const (
	// chunkBytes is the unit of memory. Each chunk stands for a multiple of it in its file, so it is aligned for direct writes.
	chunkBytes = 16 << 10

	// slabBytes is how much memory a pool takes from the system at once: one huge page.
	slabBytes = 2 << 20

	// firstSlabBytes is what a pool begins with, and keeps while it has no tails.
	firstSlabBytes = 512 << 10

	// maxWriters bounds the goroutines that write in the background, each of which may block a thread.
	maxWriters = 16

	// Each sweep visits one of sweepGroups groups of tails. So a byte waits for at most 0.8 s, and evenly loaded logs do not
	// all write at once, which would hold up the syncs that appends wait for.
	sweepInterval = 100 * time.Millisecond
	sweepGroups   = 8
)

// Pool is the memory of all tails, and the goroutines that write them. It is safe for concurrent use.
type Pool struct {
	limit int64        // bytes; 0 is none
	count atomic.Int64 // tails
	used  atomic.Int64 // bytes; changes under mu
	ended sync.WaitGroup

	mu struct {
		sync.Mutex
		free    [][]byte // chunks; the last was used last, so it is likely in a processor's cache
		first   []byte
		slabs   [][]byte // all but the first
		groups  [sweepGroups]map[*Tail]struct{}
		made    int // tails so far
		due     []*Tail
		writers int
		sweeper *time.Timer // nil while there are no tails
		sweeps  int
	}
}

// NewPool returns a pool of so many bytes, which it takes from the system as they are needed. With 0 it has no limit, and its
// tails gather nothing: they begin each write at once, and keep their memory while they are idle.
func NewPool(limit int64) *Pool { return &Pool{limit: max(limit, 0)} }

// Gathers reports whether the pool has a limit; see [NewPool].
func (p *Pool) Gathers() bool { return p.limit > 0 }

// Used returns how many bytes the tails hold.
func (p *Pool) Used() int64 { return p.used.Load() }

// Admits reports whether there is room for another tail. The second half of the pool is left for the tails that exist. A busy log
// keeps its tail, and asks more often for one, so among thousands of logs the busy ones come to have them.
func (p *Pool) Admits() bool { return p.limit == 0 || p.used.Load() < p.limit/2 }

// share returns at most the given number of bytes, and less if the tails would otherwise not fit into half of the pool.
func (p *Pool) share(most int64) int64 {
	return min(most, p.limit/2/max(p.count.Load(), 1))
}

// Close waits for the goroutines. All tails must have been released.
func (p *Pool) Close() { p.ended.Wait() }

// take appends n chunks to a list, or none if the pool lacks them.
func (p *Pool) take(chunks [][]byte, n int) ([][]byte, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	bytes := int64(n) * chunkBytes
	if p.limit > 0 && p.used.Load()+bytes > p.limit {
		return chunks, false
	}
	for len(p.mu.free) < n {
		p.growLocked()
	}
	rest := len(p.mu.free) - n
	chunks = append(chunks, p.mu.free[rest:]...)
	p.mu.free = p.mu.free[:rest]
	p.used.Add(bytes)
	return chunks, true
}

func (p *Pool) growLocked() {
	if p.mu.first == nil {
		p.mu.first = vfs.AlignedBuffer(firstSlabBytes)
		p.addLocked(p.mu.first)
		return
	}
	slab, mapping := mapSlab()
	p.mu.slabs = append(p.mu.slabs, mapping)
	p.addLocked(slab)
}

func (p *Pool) addLocked(slab []byte) {
	for ; len(slab) > 0; slab = slab[chunkBytes:] {
		p.mu.free = append(p.mu.free, slab[:chunkBytes:chunkBytes])
	}
}

// give takes chunks back. Nobody may touch them afterwards.
func (p *Pool) give(chunks [][]byte) {
	for _, chunk := range chunks {
		poison.Fill(chunk)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.free = append(p.mu.free, chunks...)
	p.used.Add(-int64(len(chunks)) * chunkBytes)
}

func (p *Pool) register(t *Tail) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t.group = p.mu.made % sweepGroups
	p.mu.made++
	if p.mu.groups[t.group] == nil {
		p.mu.groups[t.group] = map[*Tail]struct{}{}
	}
	p.mu.groups[t.group][t] = struct{}{}
	if p.count.Add(1) == 1 && p.Gathers() {
		var sweeper *time.Timer
		sweeper = time.AfterFunc(sweepInterval, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			if p.mu.sweeper == sweeper { // otherwise it was stopped too late
				p.sweepLocked()
			}
		})
		p.mu.sweeper = sweeper
	}
}

// forget takes a tail that has given its chunks back. After the last one the memory goes back to the system.
func (p *Pool) forget(t *Tail) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.mu.groups[t.group], t)
	if p.count.Add(-1) > 0 {
		return
	}
	if p.mu.sweeper != nil {
		p.mu.sweeper.Stop()
		p.mu.sweeper = nil
	}
	for _, mapping := range p.mu.slabs {
		unmapSlab(mapping)
	}
	clear(p.mu.free)
	p.mu.slabs, p.mu.free = nil, p.mu.free[:0]
	p.addLocked(p.mu.first)
}

// sweepLocked has the tails of the next group visited.
func (p *Pool) sweepLocked() {
	p.mu.sweeps++
	group := p.mu.groups[p.mu.sweeps%sweepGroups]
	for t := range group {
		t.isSwept.Store(true)
		p.queueLocked(t)
	}
	if len(group) > 0 {
		p.startWriterLocked()
	}
	p.mu.sweeper.Reset(sweepInterval)
}

// writeSoon has a tail written in the background.
func (p *Pool) writeSoon(t *Tail) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !t.isQueued {
		p.queueLocked(t)
		p.startWriterLocked()
	}
}

func (p *Pool) queueLocked(t *Tail) {
	if !t.isQueued {
		t.isQueued = true
		p.mu.due = append(p.mu.due, t)
	}
}

func (p *Pool) startWriterLocked() {
	if p.mu.writers < maxWriters {
		p.mu.writers++
		p.ended.Go(p.write)
	}
}

// write is the life of a writer, which ends when no tail is due.
func (p *Pool) write() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.mu.due) > 0 {
		t := p.mu.due[0]
		p.mu.due[0] = nil
		p.mu.due = p.mu.due[1:]
		t.isQueued = false
		p.mu.Unlock()
		t.visit()
		p.mu.Lock()
	}
	p.mu.writers--
}
