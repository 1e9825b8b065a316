package cache

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/lru"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/objstore"
)

const (
	// MaxRangeBytes is how long a range GET for several units may be (BC-1): long enough that its latency does not matter,
	// short enough that several run at once. It is four units of 1 MiB with their headers.
	MaxRangeBytes = 4<<20 + 64<<10
	// MaxUnusedAge is how long an unused unit stays (BC-7), and an idle reader (BC-3).
	MaxUnusedAge = time.Minute
)

// UnitSource locates a unit: the bytes of one index entry in one object.
type UnitSource struct {
	Object catalog.ObjectID
	Entry  format.IndexEntry
}

// unitKey identifies a unit. The same blocks may be reached through a composite and through the object itself.
type unitKey struct {
	object   catalog.ObjectID
	position int64
}

func (s UnitSource) key() unitKey { return unitKey{s.Object, s.Entry.Position} }

// follows reports whether the unit's bytes come right after another's.
func (s UnitSource) follows(before UnitSource) bool {
	return s.Object == before.Object && s.Entry.Position == before.Entry.Position+int64(before.Entry.Size)
}

// Unit is the unit of the block cache: the content of one index entry, loaded or loading (BC-1). The cache guards every
// field that does not belong to the holder.
type Unit struct {
	UnitSource
	Done    chan struct{} // closed when records or err are set, which do not change after that
	Records []format.Record
	Err     error

	Load    *unitLoad // the GET that it came with
	loading bool
	cost    int64
	holders int       // readers that use it, or are about to: it is not evicted
	used    time.Time // when its last holder released it
}

// IsLoaded reports whether the records are there, without waiting.
func (u *Unit) IsLoaded() bool { return !u.IsPending() && u.Err == nil }

// IsPending reports whether the unit is loading.
func (u *Unit) IsPending() bool {
	select {
	case <-u.Done:
		return false
	default:
		return true
	}
}

// unitLoad is one range GET, for adjacent units. Their records share its bytes, which are freed once none of the units is
// in the cache.
type unitLoad struct {
	Number int64 // counts the loads of the cache
	units  []*Unit
	cancel context.CancelFunc
	live   int   // how many of the units are in the cache
	owed   int64 // cost of those that are not
}

// BlockCache keeps units, and loads those that are missing. It is safe for concurrent use.
//
// There is one GET for a unit however many readers want it, and it continues while any of them does. A load that failed,
// or that nobody wants any more, is forgotten: the next reader begins a new one (BC-8). Units that nobody holds are
// evicted when the cache is over its capacity, those that their only reader has finished first, then the least recently
// used; and all that have not been used for maxUnusedAge (BC-7).
type BlockCache struct {
	store    objstore.Store
	keyOf    func(catalog.ObjectID) string
	capacity int64
	ctx      context.Context // ends all loads
	running  *sync.WaitGroup // of the loads

	mu struct {
		sync.Mutex
		units map[unitKey]*Unit
		cost  int64 // of all units, including those loading, and of those that share bytes with them
		loads int64 // how many were begun
		// The units that nobody holds: those that their only reader has read to the end, and the others.
		finished, used idleUnits
	}
}

type idleUnits = lru.Cache[*Unit, struct{}]

// NewBlockCache returns an empty cache of capacity bytes. Its loads end with ctx and are counted in running.
func NewBlockCache(
	ctx context.Context, running *sync.WaitGroup, store objstore.Store, keyOf func(catalog.ObjectID) string, capacity int64,
) *BlockCache {
	c := &BlockCache{store: store, keyOf: keyOf, capacity: capacity, ctx: ctx, running: running}
	c.mu.units = map[unitKey]*Unit{}
	return c
}

// Hold returns the units of the sources, in their order, and begins to load those that are neither loaded nor loading.
// The caller must release each.
func (c *BlockCache) Hold(sources []UnitSource) []*Unit {
	c.mu.Lock()
	defer c.mu.Unlock()
	units := make([]*Unit, len(sources))
	var missing []*Unit
	for i, s := range sources {
		u := c.mu.units[s.key()]
		if u == nil {
			u = &Unit{UnitSource: s, Done: make(chan struct{}), cost: int64(s.Entry.Size)}
			c.mu.units[s.key()] = u
			c.mu.cost += u.cost
			missing = append(missing, u)
		}
		c.unlistLocked(u)
		u.holders++
		units[i] = u
	}
	for len(missing) > 0 {
		n := countAdjacent(missing)
		c.startLocked(missing[:n:n])
		missing = missing[n:]
	}
	c.evictLocked()
	return units
}

// Offer adds the units of an object that was read whole, whose bytes are b. One that cannot be decoded is left out: a
// read of it will report why.
func (c *BlockCache) Offer(object catalog.ObjectID, index format.Index, b []byte) {
	load := &unitLoad{}
	for _, e := range index {
		end := e.Position + int64(e.Size)
		records, err := format.DecodeBlocks(c.keyOf(object), e, b[e.Position:end:end])
		if err != nil {
			continue
		}
		u := &Unit{UnitSource: UnitSource{object, e}, Done: make(chan struct{}), Records: records, Load: load}
		u.cost = int64(e.Size) + recordBookkeeping*int64(len(records))
		close(u.Done)
		load.units = append(load.units, u)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, u := range slices.Backward(load.units) { // the first ones are evicted last
		if c.mu.units[u.key()] != nil {
			continue
		}
		c.mu.units[u.key()] = u
		c.mu.cost += u.cost
		load.live++
		c.listLocked(u, false)
	}
	c.evictLocked()
}

// Peek returns a unit that is loaded, held by the caller, or nil.
func (c *BlockCache) Peek(s UnitSource) *Unit {
	c.mu.Lock()
	defer c.mu.Unlock()
	u := c.mu.units[s.key()]
	if u == nil || u.loading {
		return nil
	}
	c.unlistLocked(u)
	u.holders++
	return u
}

// countAdjacent returns how many of the units one GET can load.
func countAdjacent(units []*Unit) int {
	n, size := 1, int64(units[0].Entry.Size)
	for n < len(units) && units[n].follows(units[n-1].UnitSource) && size+int64(units[n].Entry.Size) <= MaxRangeBytes {
		size += int64(units[n].Entry.Size)
		n++
	}
	return n
}

// startLocked begins the GET of adjacent units.
func (c *BlockCache) startLocked(units []*Unit) {
	ctx, cancel := context.WithCancel(c.ctx)
	c.mu.loads++
	load := &unitLoad{Number: c.mu.loads, units: units, cancel: cancel, live: len(units)}
	for _, u := range units {
		u.Load, u.loading = load, true
	}
	c.running.Go(func() {
		defer cancel()
		c.finish(load, c.fetch(ctx, units))
	})
}

// loadedUnit is the result of a GET for one of its units.
type loadedUnit struct {
	records []format.Record
	err     error
}

// fetch reads and decodes adjacent units.
func (c *BlockCache) fetch(ctx context.Context, units []*Unit) []loadedUnit {
	loaded := make([]loadedUnit, len(units))
	first, last := units[0].Entry, units[len(units)-1].Entry
	b := make([]byte, last.Position+int64(last.Size)-first.Position)
	key := c.keyOf(units[0].Object)
	err := c.store.ReadRange(ctx, key, b, first.Position)
	for i, u := range units {
		if err != nil {
			loaded[i].err = err
			continue
		}
		at := u.Entry.Position - first.Position
		end := at + int64(u.Entry.Size)
		loaded[i].records, loaded[i].err = format.DecodeBlocks(key, u.Entry, b[at:end:end])
	}
	return loaded
}

// finish delivers loaded units, and forgets failed ones.
func (c *BlockCache) finish(load *unitLoad, loaded []loadedUnit) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, u := range load.units {
		u.loading = false
		u.Records, u.Err = loaded[i].records, loaded[i].err
		close(u.Done)
		if c.mu.units[u.key()] != u {
			continue // nobody wants it any more
		}
		if u.Err != nil {
			c.forgetLocked(u)
			continue
		}
		extra := recordBookkeeping * int64(len(u.Records))
		u.cost += extra
		c.mu.cost += extra
		if u.holders == 0 { // others of the same load were still wanted
			c.listLocked(u, false)
		}
	}
	c.evictLocked()
}

// Release releases a unit. finished says that its reader has read it to the end.
func (c *BlockCache) Release(u *Unit, finished bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	u.holders--
	switch {
	case u.holders > 0 || c.mu.units[u.key()] != u:
		return
	case u.loading:
		c.abandonLocked(u.Load)
	default:
		c.listLocked(u, finished)
		c.evictLocked()
	}
}

// listLocked adds a unit that nobody holds to the eviction list.
func (c *BlockCache) listLocked(u *Unit, finished bool) {
	u.used = time.Now()
	if finished {
		c.mu.finished.Put(u, struct{}{}, u.cost)
		return
	}
	c.mu.used.Put(u, struct{}{}, u.cost)
}

// abandonLocked cancels a load that nobody wants any more.
func (c *BlockCache) abandonLocked(load *unitLoad) {
	for _, u := range load.units {
		if u.holders > 0 {
			return
		}
	}
	load.cancel()
	for _, u := range load.units {
		c.forgetLocked(u)
	}
}

// forgetLocked removes a unit from the cache. Its bytes are freed with those of the units that share them.
func (c *BlockCache) forgetLocked(u *Unit) {
	if c.mu.units[u.key()] != u {
		return
	}
	delete(c.mu.units, u.key())
	u.Load.live--
	u.Load.owed += u.cost
	if u.Load.live == 0 {
		c.mu.cost -= u.Load.owed
	}
}

// unlistLocked removes a unit from the eviction list.
func (c *BlockCache) unlistLocked(u *Unit) {
	c.mu.finished.Remove(u)
	c.mu.used.Remove(u)
}

// evictLocked removes units that nobody holds while the cache is over its capacity.
func (c *BlockCache) evictLocked() {
	c.evictWhileLocked(func(*Unit) bool { return c.mu.cost > c.capacity })
}

// evictWhileLocked removes the oldest of the finished units, and then of the other idle ones, for as long as they are due.
func (c *BlockCache) evictWhileLocked(due func(*Unit) bool) {
	for _, idle := range []*idleUnits{&c.mu.finished, &c.mu.used} {
		for u := range idle.All() {
			if !due(u) {
				break
			}
			idle.Remove(u)
			c.forgetLocked(u)
		}
	}
}

// EvictUnused removes units that nobody has used for a while, and reports whether any are left.
func (c *BlockCache) EvictUnused(now time.Time) (left bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.evictWhileLocked(func(u *Unit) bool { return now.Sub(u.used) >= MaxUnusedAge })
	return len(c.mu.units) > 0
}

// Loads returns how many loads were begun so far.
func (c *BlockCache) Loads() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.loads
}

// Free returns how much room there is, including what can be evicted immediately.
func (c *BlockCache) Free() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.capacity - c.mu.cost + c.mu.finished.Cost()
}
