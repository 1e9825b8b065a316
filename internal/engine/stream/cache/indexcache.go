package cache

import (
	"context"
	"sync"

	"github.com/tidemark-io/tidemark/internal/base/lru"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/engine/stream/pace"
)

// Memory costs of a cached index, in bytes.
const (
	EntryCost     = 40
	componentCost = 16
	LayoutCost    = 200
)

func costOf(l format.ObjectLayout) int64 {
	return LayoutCost + EntryCost*int64(len(l.Entries)) + componentCost*int64(len(l.Components))
}

// IndexCache keeps the most recently used indexes of objects (BC-2). An object never changes and its id is never reused,
// so entries never become stale. It is safe for concurrent use.
//
// A load runs once for all who wait for it, and ends when nobody waits any more. A failed load is forgotten (BC-8).
type IndexCache struct {
	capacity int64 // bytes
	load     func(context.Context, catalog.ObjectRange) (format.ObjectLayout, error)
	ctx      context.Context // ends all loads
	running  *sync.WaitGroup // of the loads

	mu struct {
		sync.Mutex
		loading map[catalog.ObjectID]*indexSlot
		loaded  lru.Cache[catalog.ObjectID, *indexSlot]
	}
}

// indexSlot is an index that is loaded or loading.
type indexSlot struct {
	object  catalog.ObjectID
	done    chan struct{} // closed when layout and err are set
	layout  format.ObjectLayout
	err     error
	waiting int
	cancel  context.CancelFunc
}

// NewIndexCache returns an empty cache of capacity bytes. Its loads end with ctx and are counted in running.
func NewIndexCache(
	ctx context.Context, running *sync.WaitGroup, capacity int64,
	load func(context.Context, catalog.ObjectRange) (format.ObjectLayout, error),
) *IndexCache {
	c := &IndexCache{capacity: capacity, load: load, ctx: ctx, running: running}
	c.mu.loading = map[catalog.ObjectID]*indexSlot{}
	return c
}

// Get returns an object's index, and loads it if needed. If a load that others began fails, it is retried (BC-8).
func (c *IndexCache) Get(ctx context.Context, o catalog.ObjectRange) (format.ObjectLayout, error) {
	for {
		c.mu.Lock()
		s, mine := c.slotLocked(o)
		s.waiting++
		c.mu.Unlock()
		err := pace.Await(ctx, s.done)
		c.leave(s)
		if err != nil {
			return format.ObjectLayout{}, err
		}
		if s.err == nil || mine {
			return s.layout, s.err
		}
	}
}

// Peek returns an object's index if it is there, and starts nothing.
func (c *IndexCache) Peek(id catalog.ObjectID) (format.ObjectLayout, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, found := c.mu.loaded.Get(id)
	if !found {
		return format.ObjectLayout{}, false
	}
	return s.layout, true
}

// Prefetch begins to load an object's index for later use. A failure is not reported.
func (c *IndexCache) Prefetch(o catalog.ObjectRange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s, _ := c.slotLocked(o); c.mu.loading[o.Object] == s && s.waiting == 0 {
		s.waiting++ // the load itself, so that it continues without others
	}
}

// slotLocked finds the slot of an object, or creates one and starts the load. It marks the slot as used.
func (c *IndexCache) slotLocked(o catalog.ObjectRange) (s *indexSlot, started bool) {
	if s, found := c.mu.loaded.Get(o.Object); found {
		return s, false
	}
	if s := c.mu.loading[o.Object]; s != nil {
		return s, false
	}
	s = &indexSlot{object: o.Object, done: make(chan struct{})}
	ctx, cancel := context.WithCancel(c.ctx)
	s.cancel = cancel
	c.mu.loading[o.Object] = s
	c.running.Go(func() {
		defer cancel()
		layout, err := c.load(ctx, o)
		c.finish(s, layout, err)
	})
	return s, true
}

// finish keeps a loaded index, or forgets a failed load.
func (c *IndexCache) finish(s *indexSlot, layout format.ObjectLayout, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.layout, s.err = layout, err
	close(s.done)
	if c.mu.loading[s.object] != s {
		return // nobody waits for it
	}
	delete(c.mu.loading, s.object)
	if err == nil {
		c.mu.loaded.Put(s.object, s, costOf(layout))
		c.mu.loaded.Trim(c.capacity, 1, nil)
	}
}

// leave records that a caller no longer waits. A load that nobody waits for is cancelled and forgotten, so that a later
// caller gets a new one.
func (c *IndexCache) leave(s *indexSlot) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.waiting--
	if s.waiting == 0 && c.mu.loading[s.object] == s {
		s.cancel()
		delete(c.mu.loading, s.object)
	}
}
