package lakehost

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/hooks"
	"github.com/tidemark-io/tidemark/internal/base/lru"
	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
)

// Cache has the lakes that this node has used, and answers [Cache.End] for the tablets. It is safe for concurrent use.
type Cache struct {
	o       Options
	metrics *laketable.MetricsCache
	sorts   *laketable.SortSpace
	// onFailure is told of each lake that cannot be loaded.
	onFailure hooks.List[func(meta.TableID)]
	// listBytes is the sum over lakes. It changes under mu, and the pool reads it without.
	listBytes atomic.Int64

	mu    sync.Mutex // also guards the fields of the [Host] that say so
	lakes map[meta.TableID]*cachedLake
	open  lru.Cache[*cachedLake, struct{}] // those that have a table
	index *laketable.Index                 // nil before its first use
}

// NewCache returns an empty cache, for one [Host].
func NewCache(o Options) *Cache {
	o.Policy.Now = o.Now
	c := &Cache{o: o, metrics: laketable.NewMetricsCache(o.ManifestBytes), sorts: &laketable.SortSpace{Dir: o.SortDir}, lakes: map[meta.TableID]*cachedLake{}}
	o.Pool.Count(c.listBytes.Load)
	return c
}

// cachedLake is the version of a lake that this node used last. The next one shares most of its manifests.
type cachedLake struct {
	prefix  string
	storage laketable.Storage
	loading chan struct{} // a lock that can be waited for under a context

	// Guarded by Cache.mu.
	table *laketable.Table // nil before the first load, and after an eviction
	// ends is set by an eviction, since the logs ask for these offsets much more often than anything needs the files.
	ends  laketable.Ends
	bytes int64 // of both, in Cache.listBytes
	used  time.Time
}

// inUseFor is how long a lake stays open after a use, whatever its size. A round loads it once for each bucket.
const inUseFor = 10 * time.Second

// While more than manyOpenLakes are open, an idle one is closed if it is below smallLakeBytes, and so takes few requests to load again.
const (
	manyOpenLakes  = 128
	smallLakeBytes = 256 << 10
)

func bucketOf(id meta.BucketID) laketable.Bucket {
	return laketable.Bucket{Partition: int64(max(id.Partition, 0)), Number: id.Bucket}
}

// bucketID returns the first bucket of its partition for one that stands for shared files, which exist as long as that does.
func bucketID(t *meta.Table, b laketable.Bucket) meta.BucketID {
	if b.IsShared() {
		b.Number = 0
	}
	if !t.Partitioned {
		return meta.BucketID{Table: t.ID, Partition: meta.NoPartition, Bucket: b.Number}
	}
	return meta.BucketID{Table: t.ID, Partition: meta.PartitionID(b.Partition), Bucket: b.Number}
}

func (h *Cache) storage(ctx context.Context, prefix string) (laketable.Storage, error) {
	store, err := h.o.Store(ctx)
	if err != nil {
		return laketable.Storage{}, err
	}
	location, err := h.o.Location()
	prefix = strings.TrimSuffix(prefix, "/")
	return laketable.Storage{Store: store, Prefix: prefix, URL: location + prefix, Metrics: h.metrics, Sorts: h.sorts}, err
}

func (h *Cache) cached(ctx context.Context, id meta.TableID, prefix string) (*cachedLake, error) {
	h.mu.Lock()
	c := h.lakes[id]
	h.mu.Unlock()
	if c != nil && c.prefix == prefix {
		return c, nil
	}
	storage, err := h.storage(ctx, prefix)
	if err != nil {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	c = h.lakes[id]
	if c == nil || c.prefix != prefix {
		h.forget(id)
		c = &cachedLake{prefix: prefix, storage: storage, loading: make(chan struct{}, 1)}
		if lakestate.Exists(h.o.Meta.View(), id) { // otherwise Reconcile may have forgotten it already
			h.lakes[id] = c
		}
	}
	return c, nil
}

// load returns the lake that a stored state names.
func (h *Cache) load(ctx context.Context, id meta.TableID, s lakestate.State) (*laketable.Table, error) {
	c, err := h.cached(ctx, id, s.Prefix)
	if err != nil {
		return nil, err
	}
	select {
	case c.loading <- struct{}{}:
		defer func() { <-c.loading }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	pointer := pointerOf(s)
	h.mu.Lock()
	lake := c.table
	h.mu.Unlock()
	if lake == nil {
		lake, err = laketable.Load(ctx, c.storage, pointer)
	} else {
		lake, err = lake.Reload(ctx, pointer)
	}
	if err == nil {
		h.remember(id, s, lake)
	} else if ctx.Err() == nil {
		for _, notify := range h.onFailure.All() {
			notify(id)
		}
	}
	return lake, err
}

// remember saves the next load from reading a version that this node has.
func (h *Cache) remember(id meta.TableID, s lakestate.State, lake *laketable.Table) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.lakes[id]
	if c == nil || c.prefix != s.Prefix {
		return
	}
	c.used = h.o.Now()
	h.open.Put(c, struct{}{}, 0)
	if c.table != lake {
		c.table = lake
		c.ends = laketable.Ends{}
		h.resize(c, lake.MemoryBytes())
	}
	h.evict(c.used)
}

// resize needs h.mu.
func (h *Cache) resize(c *cachedLake, bytes int64) {
	h.listBytes.Add(bytes - c.bytes)
	c.bytes = bytes
}

// evict closes lakes that are not in use until the others fit, the least recently used first. The caller holds h.mu.
func (h *Cache) evict(now time.Time) {
	for c := range h.open.All() {
		fits := h.o.FileListBytes <= 0 || h.listBytes.Load() <= h.o.FileListBytes
		if fits || now.Sub(c.used) < inUseFor {
			return
		}
		h.closeLake(c)
	}
}

// closeIfManyAreOpen closes a lake whose owner has fallen asleep, so that thousands of idle ones do not fill the cache.
func (h *Cache) closeIfManyAreOpen(id meta.TableID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if c := h.lakes[id]; c != nil && c.table != nil && h.open.Len() > manyOpenLakes && c.bytes < smallLakeBytes {
		h.closeLake(c)
	}
}

// closeLake keeps only the offsets of an open lake. The caller holds h.mu.
func (h *Cache) closeLake(c *cachedLake) {
	h.open.Remove(c)
	c.ends = c.table.Ends()
	c.table = nil
	h.resize(c, c.ends.MemoryBytes())
}

// current returns a table's lake as of this node's metadata, or nil if it has none.
func (h *Cache) current(ctx context.Context, id meta.TableID) (*laketable.Table, error) {
	s, err := lakestate.Get(h.o.Meta.View(), id)
	if err != nil || !s.Published() {
		return nil, err
	}
	return h.load(ctx, id, s)
}

// End returns the offset below which the lake has all retained rows of a bucket, as of this node's metadata.
func (h *Cache) End(ctx context.Context, id meta.BucketID) (int64, error) {
	s, err := lakestate.Get(h.o.Meta.View(), id.Table)
	if err != nil || !s.Published() {
		return 0, err
	}
	if ends := h.cachedEnds(id.Table, s.Prefix); ends.Pointer == pointerOf(s) {
		return ends.Offsets[bucketOf(id)], nil
	}
	lake, err := h.load(ctx, id.Table, s)
	if err != nil {
		return 0, err
	}
	return lake.Offset(bucketOf(id)), nil
}

// cachedEnds does not count as a use of the lake. It returns the zero value if nothing is cached.
func (h *Cache) cachedEnds(id meta.TableID, prefix string) laketable.Ends {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.lakes[id]
	switch {
	case c == nil || c.prefix != prefix:
		return laketable.Ends{}
	case c.table != nil:
		return c.table.Ends()
	}
	return c.ends
}

// forget frees what is cached of a lake. The caller holds h.mu.
func (h *Cache) forget(id meta.TableID) {
	c := h.lakes[id]
	if c == nil {
		return
	}
	if h.index != nil {
		h.index.Forget(c.storage)
	}
	h.open.Remove(c)
	h.resize(c, 0)
	delete(h.lakes, id)
}
