package kvtablet

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"sync"
	"sync/atomic"
)

const (
	cacheShards       = 256
	maxCachedRow      = 4 << 10 // bytes with the key; a larger row fills a block of Pebble's cache anyway
	cachedHeaderBytes = 6       // the lengths of the key, the value and the space for the value, as uint16
	indexEntryBytes   = 16      // of a map[uint32]uint32 at its average load
)

// rowCache holds recently written and read values of all tablets. A hit takes a few memory accesses, where Pebble searches
// each memtable and level. It holds no pointer for each row, which the garbage collector would have to follow, grows only as
// it is filled, and overwrites values in place.
type rowCache struct {
	seed              maphash.Seed
	maxBytes, maxRows int // of one generation
	views             atomic.Uint64
	shards            [cacheShards]cacheShard
}

// cacheShard adds rows to its young generation. When that is full, it becomes the old one, whose rows are dropped.
type cacheShard struct {
	mu         sync.Mutex
	young, old generation // no hash is in both
}

type generation struct {
	index map[uint32]uint32 // from the hash of a key to its position in data
	data  []byte
}

// cachedRow is a header, a key and a value, followed by the rest of the generation's data.
type cachedRow []byte

func (r cachedRow) length(field int) int { return int(binary.LittleEndian.Uint16(r[2*field:])) }
func (r cachedRow) key() []byte          { return r[cachedHeaderBytes:][:r.length(0)] }
func (r cachedRow) value() []byte        { return r[cachedHeaderBytes+r.length(0):][:r.length(1)] }
func (r cachedRow) space() int           { return r.length(2) }

func newRowCache(memory int64) *rowCache {
	perGeneration := int(min(memory/cacheShards/2, 1<<30))
	return &rowCache{seed: maphash.MakeSeed(), maxBytes: perGeneration * 4 / 5, maxRows: perGeneration / 5 / indexEntryBytes}
}

// cacheView is the part of a cache that belongs to one opening of a tablet. Its rows age out once that is closed.
type cacheView struct {
	cache  *rowCache
	prefix []byte
}

func (c *rowCache) newView() cacheView {
	return cacheView{c, binary.AppendUvarint(nil, c.views.Add(1))}
}

// locate returns the shard and hash of a key with its prefix.
func (c *rowCache) locate(key []byte) (*cacheShard, uint32) {
	hash := maphash.Bytes(c.seed, key)
	return &c.shards[hash%cacheShards], uint32(hash >> 32)
}

// resolve fills in the cached values of the entries at the given indices, and returns the other indices in the same slice.
// It stops copying once memory exceeds limit.
func (v cacheView) resolve(entries []entry, indices []int32, memory *arena, limit int) (missing []int32) {
	missing = indices[:0]
	key := bytes.Clone(v.prefix)
	for _, i := range indices {
		key = append(key[:len(v.prefix)], entries[i].key...)
		shard, hash := v.cache.locate(key)
		shard.mu.Lock()
		if row := shard.find(hash, key); row != nil && memory.size <= limit {
			entries[i].value = memory.copy(row.value())
		} else {
			missing = append(missing, i)
		}
		shard.mu.Unlock()
	}
	return missing
}

// store replaces what the cache has for the keys of entries.
func (v cacheView) store(entries []entry) {
	key := bytes.Clone(v.prefix)
	for _, e := range entries {
		key = append(key[:len(v.prefix)], e.key...)
		v.cache.put(key, e.value)
	}
}

func (c *rowCache) put(key, value []byte) {
	shard, hash := c.locate(key)
	shard.mu.Lock()
	defer shard.mu.Unlock()
	if row := shard.find(hash, key); row != nil && value != nil && len(value) <= row.space() {
		binary.LittleEndian.PutUint16(row[2:], uint16(len(value)))
		copy(row.value(), value)
		return
	}
	delete(shard.old.index, hash)
	size := cachedHeaderBytes + len(key) + len(value)
	if value == nil || size > min(maxCachedRow, c.maxBytes) {
		delete(shard.young.index, hash)
		return
	}
	if len(shard.young.data)+size > c.maxBytes || len(shard.young.index) >= c.maxRows {
		delete(shard.young.index, hash)
		clear(shard.old.index)
		shard.young, shard.old = generation{shard.old.index, shard.old.data[:0]}, shard.young
	}
	shard.young.add(hash, key, value, c.maxBytes)
}

// find returns nil unless the shard has the key.
func (s *cacheShard) find(hash uint32, key []byte) cachedRow {
	g := &s.young
	at, found := g.index[hash]
	if !found {
		g = &s.old
		at, found = g.index[hash]
	}
	if !found || !bytes.Equal(cachedRow(g.data[at:]).key(), key) {
		return nil
	}
	return g.data[at:]
}

func (g *generation) add(hash uint32, key, value []byte, maxBytes int) {
	if g.index == nil {
		g.index = map[uint32]uint32{}
	}
	if need := len(g.data) + cachedHeaderBytes + len(key) + len(value); need > cap(g.data) {
		g.data = append(make([]byte, 0, min(need*3/2, maxBytes)), g.data...)
	}
	g.index[hash] = uint32(len(g.data))
	for _, length := range [...]int{len(key), len(value), len(value)} {
		g.data = binary.LittleEndian.AppendUint16(g.data, uint16(length))
	}
	g.data = append(append(g.data, key...), value...)
}
