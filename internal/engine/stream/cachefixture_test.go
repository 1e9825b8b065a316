package stream

import (
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream/cache"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
)

// cacheTest is a log cache with streams that go on where they ended.
type cacheTest struct {
	*cache.LogCache
	t       require.TestingT
	next    map[catalog.StreamID]int64
	wal     int64
	evicted func()
}

func newCacheTest(t require.TestingT, cfg Config) *cacheTest {
	c := &cacheTest{t: t, next: map[catalog.StreamID]int64{}, evicted: func() {}}
	c.LogCache = cache.NewLogCache(cfg.logCache(), func() { c.evicted() })
	return c
}

// cacheConfig is a cache of one MiB, the least threshold that there is (LC-8).
func cacheConfig() Config {
	cfg := DefaultConfig()
	cfg.CacheWALSize, cfg.CacheMaxStreams = 10<<20, 100
	return cfg
}

// add puts the next record of a stream, of so many rows and bytes.
func (c *cacheTest) add(id catalog.StreamID, count int32, size int) format.Record {
	r := format.Record{Stream: id, Epoch: 4, Base: c.next[id], Count: count, Payload: make([]byte, size)}
	require.NoError(c.t, c.Put(r, c.wal))
	c.next[id], c.wal = r.End(), c.wal+1
	return r
}

// offsets shows records as their bases.
func offsets(records []format.Record) []int64 {
	bases := []int64{}
	for _, r := range records {
		bases = append(bases, r.Base)
	}
	return bases
}
