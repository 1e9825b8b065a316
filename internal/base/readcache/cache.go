// Package readcache runs reads of remote storage in the background and keeps their results, within a memory bound.
//
// A load outlives the caller that asked for it. A fetch can therefore start the reads of all its partitions, answer with
// what is at hand, and find the rest in the cache next time.
package readcache

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/tidemark-io/tidemark/internal/base/lru"
)

const (
	loadTimeout = 30 * time.Second

	// A result that nobody has collected is safe from eviction for this long. Without that, the loads of a fetch of many
	// partitions would evict each other before the fetch comes back for them.
	demandHold   = time.Second
	prefetchHold = 10 * time.Second

	entryOverhead = 512 // bytes
)

// ErrClosed is the error of loads that [Cache.Close] ended or refused.
var ErrClosed = errors.New("the read cache is closed")

// Request describes a value and how to load it.
type Request[V any] struct {
	// Key identifies the value. It is comparable, and equal keys have the same V.
	Key any
	// Size is the memory to reserve during the load, in bytes.
	Size int64
	// Load returns the value, which is shared and never changed, and its size in bytes. Its context has a deadline.
	Load func(ctx context.Context) (V, int64, error)
	// Done, if not nil, is called when the outcome is available. It must not block.
	Done func()
	// Keep says that the caller will come back for the value, which stays safe from eviction as if it were not collected.
	Keep bool
	// Recycle, if not nil, gets the value back once it is evicted and no longer borrowed. It must not block. Such a value may
	// be read only through [Borrow].
	Recycle func(V)
}

// Cache is safe for concurrent use. A quarter of its capacity is for loads that a caller waits for, half for
// prefetching, and a quarter for values that were used.
type Cache struct {
	capacity         int64
	demand, prefetch *semaphore.Weighted
	life             context.Context
	stop             context.CancelFunc
	loads            sync.WaitGroup

	mu      sync.Mutex
	entries map[any]*entry
	used    lru.Cache[*entry, *entry] // those that were collected, with their bytes
}

type entry struct {
	key   any
	done  chan struct{} // closed when value, size and err are set
	value any
	size  int64
	err   error

	budget   *semaphore.Weighted // nil once the entry was collected
	reserved int64
	hold     *time.Timer

	references int    // one of the cache until eviction, and one for each borrower
	recycle    func() // may be nil
}

// New returns a cache of about capacity bytes. A single larger value is still loaded.
func New(capacity int64) *Cache {
	c := &Cache{
		capacity: capacity, entries: map[any]*entry{},
		demand: semaphore.NewWeighted(capacity / 4), prefetch: semaphore.NewWeighted(capacity / 2),
	}
	c.life, c.stop = context.WithCancel(context.Background())
	return c
}

// Get returns a value, and starts its load if necessary. A value that is at hand is returned even if ctx has ended;
// otherwise the end of ctx returns its error while the load goes on. A failure is remembered for a second.
func Get[V any](ctx context.Context, c *Cache, r Request[V]) (value V, err error) {
	value, release, err := Borrow(ctx, c, r)
	if err == nil {
		release()
	}
	return value, err
}

// Borrow is [Get] for a value that is recycled. Unless it fails, the value is valid until release is called, once.
func Borrow[V any](ctx context.Context, c *Cache, r Request[V]) (value V, release func(), err error) {
	e := start(c, r, c.demand)
	if e == nil {
		return value, nil, ErrClosed
	}
	release = func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		e.release()
	}
	if err := e.wait(ctx); err != nil {
		release()
		return value, nil, err
	}
	if !r.Keep {
		c.collect(e)
	}
	return e.value.(V), release, nil
}

// wait prefers the load's outcome to the end of ctx.
func (e *entry) wait(ctx context.Context) error {
	select {
	case <-e.done:
	default:
		select {
		case <-e.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return e.err
}

// release drops a reference. The cache is locked.
func (e *entry) release() {
	e.references--
	if e.references == 0 && e.recycle != nil {
		e.recycle()
	}
}

// Prefetch starts a load if there is memory to spare, and returns the value if it is at hand. It never waits.
func Prefetch[V any](c *Cache, r Request[V]) (value V, ok bool) {
	if e := start(c, r, c.prefetch); e != nil {
		select {
		case <-e.done:
			return e.value.(V), e.err == nil
		default:
		}
	}
	return value, false
}

// Retained returns the bytes of the values that were used and are kept.
func (c *Cache) Retained() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.used.Cost()
}

// Has reports whether a key is cached or being loaded.
func (c *Cache) Has(key any) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries[key] != nil
}

// start returns the request's entry, or nil if the cache is closed or a prefetch does not fit. On demand, it adds a
// reference.
func start[V any](c *Cache, r Request[V], budget *semaphore.Weighted) (e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer func() {
		if e != nil && budget == c.demand {
			e.references++
		}
	}()
	e = c.entries[r.Key]
	if e != nil || c.life.Err() != nil {
		if e != nil && e.hold != nil && e.err == nil && e.budget == c.prefetch {
			e.hold.Reset(prefetchHold) // its reader is still there
		}
		return e
	}
	reserve := min(r.Size, c.capacity/4)
	if budget == c.prefetch && (reserve < r.Size || !budget.TryAcquire(reserve)) {
		return nil
	}
	e = &entry{key: r.Key, done: make(chan struct{}), budget: budget, reserved: reserve, value: *new(V), references: 1}
	if r.Recycle != nil {
		e.recycle = func() { r.Recycle(e.value.(V)) }
	}
	c.entries[r.Key] = e
	c.loads.Go(func() {
		c.load(e, func(ctx context.Context) (any, int64, error) { return r.Load(ctx) })
		if r.Done != nil {
			r.Done()
		}
	})
	return e
}

func (c *Cache) load(e *entry, load func(context.Context) (any, int64, error)) {
	ctx, cancel := context.WithTimeout(c.life, loadTimeout)
	defer cancel()
	hold := prefetchHold
	if e.budget == c.demand {
		hold = demandHold
		if e.err = e.budget.Acquire(ctx, e.reserved); e.err != nil {
			e.reserved = 0
		}
	}
	if e.err == nil {
		e.value, e.size, e.err = load(ctx)
	}
	if e.err != nil {
		e.size, hold = 0, demandHold
		// Callers take a context's error to mean that the load is still running.
		if c.life.Err() != nil {
			e.err = ErrClosed
		} else if errors.Is(e.err, context.DeadlineExceeded) || errors.Is(e.err, context.Canceled) {
			e.err = fmt.Errorf("the read timed out: %v", e.err)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.size < e.reserved {
		e.budget.Release(e.reserved - e.size)
		e.reserved = e.size
	}
	e.hold = time.AfterFunc(hold, func() { c.collect(e) })
	close(e.done)
}

// collect makes a loaded entry the most recently used one, or forgets it if it failed.
func (c *Cache) collect(e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.budget == nil {
		c.used.Get(e)
		return
	}
	e.hold.Stop()
	e.budget.Release(e.reserved)
	e.budget = nil
	if e.err != nil {
		delete(c.entries, e.key)
		return
	}
	c.used.Put(e, e, e.size+entryOverhead)
	// Two entries stay whatever their size: a read may need an index and the oversized block that it points to.
	c.used.Trim(c.capacity/4, 2, func(evicted *entry) {
		delete(c.entries, evicted.key)
		evicted.release()
	})
}

// Close cancels the running loads and waits for them.
func (c *Cache) Close() {
	c.mu.Lock()
	c.stop()
	c.mu.Unlock()
	c.loads.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range c.entries {
		e.hold.Stop()
	}
	clear(c.entries)
}
