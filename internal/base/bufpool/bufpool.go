// Package bufpool reuses large byte buffers, which the runtime would otherwise clear, fault in and collect for each use.
//
// A buffer has one owner from [Pool.Get] to [Pool.Put]. Buffers are on the Go heap, so an owner that cannot tell whether something
// still refers to one does not return it, and leaves it to the garbage collector.
package bufpool

import (
	"math/bits"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/poison"
)

const (
	// minBytes is the size below which allocating is as cheap as pooling.
	minBytes = 4 << 10
	// maxIdle bounds the idle buffers, which Get searches one by one.
	maxIdle = 64
	// emptyInterval is how often a pool drops its idle buffers, so that an idle server keeps none.
	emptyInterval = 10 * time.Second
)

// Poison makes [Pool.Put] overwrite buffers, so that a later use shows. Tests set it before any pool is in use.
var Poison = poison.On

// Pool is safe for concurrent use. A nil Pool allocates every buffer.
type Pool struct {
	maxIdleBytes int64

	mu        sync.Mutex
	idle      [][]byte // oldest first
	idleBytes int64
	emptyDue  bool // a timer will call empty
}

// New returns a pool that keeps at most maxIdleBytes in buffers that nobody owns.
func New(maxIdleBytes int64) *Pool { return &Pool{maxIdleBytes: maxIdleBytes} }

// Get returns n bytes of arbitrary content. Their capacity is at most one and a half times n.
func (p *Pool) Get(n int) []byte {
	if p == nil || !p.keeps(n) {
		return make([]byte, n)
	}
	if b := p.takeIdle(n); b != nil {
		return b[:n]
	}
	step := 1 << (bits.Len(uint(n)) - 3) // up to a quarter more, so that it fits the next requests of about this size
	return make([]byte, n, (n+step-1)/step*step)
}

func (p *Pool) keeps(size int) bool { return size >= minBytes && int64(size) <= p.maxIdleBytes }

// takeIdle prefers the newest buffer, which is the likeliest to be in a processor's cache.
func (p *Pool) takeIdle(n int) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, b := range slices.Backward(p.idle) {
		if n <= len(b) && len(b) <= n+n/2 {
			p.removeLocked(i)
			return b
		}
	}
	return nil
}

func (p *Pool) removeLocked(i int) {
	p.idleBytes -= int64(len(p.idle[i]))
	p.idle = slices.Delete(p.idle, i, i+1)
}

// Put takes back a buffer from Get, or nil. Nothing may use any part of it afterwards.
func (p *Pool) Put(b []byte) {
	if p == nil {
		return
	}
	b = b[:cap(b)]
	if Poison {
		poison.Overwrite(b)
	}
	if !p.keeps(len(b)) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, b)
	p.idleBytes += int64(len(b))
	for p.idleBytes > p.maxIdleBytes || len(p.idle) > maxIdle {
		p.removeLocked(0)
	}
	if !p.emptyDue {
		p.emptyDue = true
		time.AfterFunc(emptyInterval, p.empty)
	}
}

func (p *Pool) empty() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = nil
	p.idleBytes = 0
	p.emptyDue = false
}
