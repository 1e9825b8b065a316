package kvtablet

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
)

const (
	cacheShards  = 64
	maxCachedRow = 4 << 10 // bytes with the key; a larger row fills a block of Pebble's cache anyway
	// prefetchKeys is how many keys are served under one lock. Their rows stay in the processor's first cache meanwhile.
	prefetchKeys = 64
	// The size changes in steps of one part in resizeSteps of the share, since shrinking rebuilds the hash tables.
	resizeSteps = 4
)

// rowCache holds recently flushed and read values of all tablets. A hit takes two memory accesses, where Pebble searches
// each level. It holds no pointer for each row, which the garbage collector would have to follow, grows only as
// it is filled, and overwrites values in place.
type rowCache struct {
	share     int64        // bytes that it may hold without borrowing
	openBytes atomic.Int64 // the sum of the open views' bytes
	views     atomic.Uint64
	allocated atomic.Int64 // bytes
	shards    [cacheShards]cacheShard
}

// cacheShard adds rows to its young generation. When that is full, it becomes the old one, whose rows are dropped.
type cacheShard struct {
	mu         sync.Mutex
	young, old generation // at most one has a value for a key
}

func newRowCache(memory int64) *rowCache {
	c := &rowCache{share: memory}
	empty := newGeneration(generationBytes(memory), &c.allocated)
	for i := range c.shards {
		c.shards[i].young = empty
		c.shards[i].old = empty
	}
	return c
}

func generationBytes(cacheBytes int64) int { return int(min(cacheBytes/cacheShards/2, 1<<30)) }

// resize sets the bytes that the cache may hold, which are at least its share, and frees what it has beyond them.
func (c *rowCache) resize(memory int64) {
	memory -= (memory - c.share) % (c.share/resizeSteps + 1)
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		s.young.resize(generationBytes(memory))
		s.old.resize(generationBytes(memory))
		s.mu.Unlock()
	}
}

// cacheView is the part of a cache that belongs to one opening of a tablet. Its rows age out once that is closed.
type cacheView struct {
	cache  *rowCache
	seed   maphash.Seed
	prefix []byte
	bytes  *atomic.Int64 // of the rows that it has added and not removed, evicted ones included
}

func (c *rowCache) newView() cacheView {
	return cacheView{c, maphash.MakeSeed(), binary.AppendUvarint(nil, c.views.Add(1)), new(atomic.Int64)}
}

// close keeps the cache from borrowing memory for the view's rows.
func (v cacheView) close() { v.cache.openBytes.Add(-v.bytes.Swap(0)) }

// hashedKey stands for the key of an entry. Its hash is not 0.
type hashedKey struct {
	hash  uint32
	index int32
}

// visit calls f for the entries at the given indices, in any order, with the shard locked and the prefix before the key.
func (v cacheView) visit(entries []entry, indices []int32, f func(shard *cacheShard, k hashedKey, key []byte)) {
	keys, ends := v.groupByShard(entries, indices)
	key := bytes.Clone(v.prefix)
	start := 0
	for i, end := range ends {
		shard := &v.cache.shards[i]
		for some := range slices.Chunk(keys[start:end], prefetchKeys) {
			shard.mu.Lock()
			shard.young.prefetch(some)
			shard.old.prefetch(some)
			for _, k := range some {
				key = append(key[:len(v.prefix)], entries[k.index].key...)
				f(shard, k, key)
			}
			shard.mu.Unlock()
		}
		start = end
	}
}

// groupByShard returns the keys in the order of their shards, and where those of each shard end.
func (v cacheView) groupByShard(entries []entry, indices []int32) (keys []hashedKey, ends [cacheShards]int) {
	var counts [cacheShards]int
	hashes := make([]uint64, len(indices))
	for at, i := range indices {
		hashes[at] = maphash.Bytes(v.seed, entries[i].key)
		counts[hashes[at]%cacheShards]++
	}
	for shard := 1; shard < cacheShards; shard++ {
		ends[shard] = ends[shard-1] + counts[shard-1]
	}
	keys = make([]hashedKey, len(indices))
	for at, hash := range hashes {
		shard := hash % cacheShards
		keys[ends[shard]] = hashedKey{hash: max(uint32(hash>>32), 1), index: indices[at]}
		ends[shard]++
	}
	return keys, ends
}

// resolve fills in the plain values of the entries at the given indices, which have none yet, and returns the indices that the
// cache lacks, in order and in the same slice. It stops copying once memory exceeds limit.
func (v cacheView) resolve(entries []entry, indices []int32, memory *arena, limit int) (missing []int32) {
	var values unpacker
	v.visit(entries, indices, func(shard *cacheShard, k hashedKey, key []byte) {
		if row := shard.find(k.hash, key); row != nil && memory.size <= limit {
			entries[k.index].value = memory.copy(values.plain(row.value()))
		}
	})
	return slices.DeleteFunc(indices, func(i int32) bool { return entries[i].value != nil })
}

// store replaces what the cache has for the keys of entries.
func (v cacheView) store(entries []entry) {
	var grown int64
	v.visit(entries, allIndices(entries), func(shard *cacheShard, k hashedKey, key []byte) {
		grown += int64(shard.put(k.hash, key, entries[k.index].value))
	})
	v.bytes.Add(grown)
	v.cache.openBytes.Add(grown)
}

func allIndices(entries []entry) []int32 {
	all := make([]int32, len(entries))
	for i := range all {
		all[i] = int32(i)
	}
	return all
}

// put returns the bytes of the row that it has added, less those of the row that it has removed.
func (s *cacheShard) put(hash uint32, key, value []byte) (grown int) {
	overhead := slotBytes + cachedHeaderBytes + len(key)
	if row := s.find(hash, key); row != nil {
		if value != nil && len(value) <= row.space() {
			row.setValue(value)
			return 0
		}
		row.setValue(nil)
		grown -= overhead + row.space()
	}
	size := cachedHeaderBytes + len(key) + len(value)
	if value == nil || size > min(maxCachedRow, s.young.pageBytes) {
		return grown
	}
	if !s.young.fits(size) {
		s.young, s.old = s.old, s.young
		s.young.reset()
	}
	s.young.add(hash, key, value)
	return grown + overhead + len(value)
}

// find returns nil unless the shard has a value for the key.
func (s *cacheShard) find(hash uint32, key []byte) cachedRow {
	if row := s.young.find(hash, key); row != nil {
		return row
	}
	return s.old.find(hash, key)
}
