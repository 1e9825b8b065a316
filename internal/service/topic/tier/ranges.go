package tier

import (
	"context"
	"errors"
	"fmt"
	"math/bits"

	"github.com/tidemark-io/tidemark/internal/base/readcache"
	"github.com/tidemark-io/tidemark/objstore"
)

// A sequential reader is served from blocks: large ranges that start at multiples of their size, as the parts of an upload do.
// A store delivers those at a lower cost for each byte. Other readers, and all of them when the cache is full, load
// single chunks.
const (
	// largestCache gives blocks of 16 MiB, the size of an upload's parts.
	largestCache = 256 << 20

	blocksAhead   = 6
	segmentsAhead = 16 // if they are smaller than blocks
	blocksInCache = 16 // half of which may be prefetched

	// maxLoans bounds the responses that refer to a block, which a slow client keeps in memory. The others get a copy.
	maxLoans = 4
)

// blockBytes returns the size of a block, a power of two.
func blockBytes(cacheBytes int64) int64 {
	return 1 << (bits.Len64(uint64(max(cacheBytes/blocksInCache, chunkBytes))) - 1)
}

// The cache's keys name a range of an object. A chunk and a block may have the same range, but not the same type of value.
type (
	rangeKey struct {
		object         string
		position, size int64
	}
	blockKey rangeKey
)

func (k blockKey) limit() int64 { return k.position + k.size }

func chunkKey(s segment, c chunk) rangeKey { return rangeKey{s.key, c.Position, int64(c.Bytes)} }

func indexKey(s segment) rangeKey { return rangeKey{s.key, s.bytes, s.indexBytes} }

// blockAt returns the key of the block that holds a position.
func (m *Manager) blockAt(s segment, position int64) blockKey {
	position -= position % m.blocks.size
	return blockKey{s.key, position, min(m.blocks.size, s.bytes-position)}
}

// chunksAt returns chunk i of the first segment, and those behind it that are at hand within maxBytes. It reads ahead if the
// reader is sequential. The data is valid until release, which may be nil, is called.
func (r *replica) chunksAt(ctx context.Context, segments []segment, x *index, i, maxBytes int) (data []byte, release func(), err error) {
	s, c := segments[0], x.chunks[i]
	inBlock := func(c chunk) bool { return r.manager.cache.Has(r.manager.blockAt(s, c.Position)) }
	var continues bool
	if i > 0 {
		continues = inBlock(x.chunks[i-1]) || r.manager.cache.Has(chunkKey(s, x.chunks[i-1]))
	} else {
		continues = r.hasReadSegmentBefore(s)
	}
	if continues || inBlock(c) {
		r.prefetch(segments, c.Position)
	}
	if inBlock(c) && !r.manager.cache.Has(chunkKey(s, c)) {
		data, release, err = r.fromBlocks(ctx, s, x, x.chunks[i:], maxBytes)
		if err == nil || errors.Is(err, ctx.Err()) { // after a failure the chunk alone may still be good
			return data, release, err
		}
	}
	data, err = readcache.Get(ctx, r.manager.cache, r.chunkRequest(s, x, c))
	return data, nil, err
}

// hasReadSegmentBefore recognises a sequential reader of segments that have only one chunk each.
func (r *replica) hasReadSegmentBefore(s segment) bool {
	f := r.manifest.Load()
	if f == nil {
		return false
	}
	earlier := len(f.chain) - len(f.from(s.end-1))
	return earlier > 0 && r.manager.cache.Has(indexKey(f.chain[earlier-1]))
}

// fromBlocks lends chunks of one block, or copies the first chunk if it cannot.
func (r *replica) fromBlocks(ctx context.Context, s segment, x *index, chunks []chunk, maxBytes int) (data []byte, release func(), err error) {
	start, n := chunks[0].Position, 1
	if block := r.manager.blockAt(s, start); chunks[0].limit() <= block.limit() && r.manager.loans.TryAcquire(1) {
		for n < len(chunks) && chunks[n].limit()-start <= min(block.limit()-start, int64(maxBytes)) {
			n++
		}
		lent, giveBack, err := r.borrow(ctx, s, start, chunks[n-1].limit())
		if err != nil {
			r.manager.loans.Release(1)
			return nil, nil, err
		}
		data, release = lent, func() { giveBack(); r.manager.loans.Release(1) }
	} else if data, release, err = r.copyChunk(ctx, s, chunks[0]); err != nil {
		return nil, nil, err
	}
	for _, c := range chunks[:n] {
		if err := x.verify(c, data[c.Position-start:c.limit()-start]); err != nil {
			release()
			return nil, nil, err
		}
	}
	return data, release, nil
}

func (r *replica) copyChunk(ctx context.Context, s segment, c chunk) (_ []byte, release func(), _ error) {
	b := r.manager.chunks.get(int64(c.Bytes))
	for position := c.Position; position < c.limit(); {
		part, giveBack, err := r.borrow(ctx, s, position, c.limit())
		if err != nil {
			b.recycle()
			return nil, nil, err
		}
		position += int64(copy(b.data[position-c.Position:], part))
		giveBack()
	}
	return b.data, b.recycle, nil
}

var errNotPrefetched = errors.New("the block was not prefetched")

// borrow returns the bytes from start to limit, or to the end of their first block.
func (r *replica) borrow(ctx context.Context, s segment, start, limit int64) (_ []byte, release func(), _ error) {
	key := r.manager.blockAt(s, start)
	if !r.manager.cache.Has(key) {
		return nil, nil, errNotPrefetched
	}
	request := r.blockRequest(key)
	request.Keep = limit < key.limit()
	block, release, err := readcache.Borrow(ctx, r.manager.cache, request)
	if err != nil {
		return nil, nil, err
	}
	return block.data[start-key.position : min(limit-key.position, key.size)], release, nil
}

// prefetch starts the loads of the blocks from a position in the first segment on, into the segments that follow.
func (r *replica) prefetch(segments []segment, position int64) {
	local := r.log.Segments().LocalLogStart()
	left := blocksAhead * r.manager.blocks.size // bytes
	if key := r.manager.blockAt(segments[0], position); !r.manager.cache.Has(key) && position-key.position > key.size/2 {
		position = key.limit() // not a block that is mostly behind the reader
	}
	for _, s := range segments[:min(len(segments), segmentsAhead)] {
		if left <= 0 || s.base >= local {
			return
		}
		readcache.Prefetch(r.manager.cache, r.indexRequest(s))
		for position < s.bytes && left > 0 {
			key := r.manager.blockAt(s, position)
			readcache.Prefetch(r.manager.cache, r.blockRequest(key))
			position = key.limit()
			left -= r.manager.blocks.capacity(key.size)
		}
		position = 0
	}
}

func (r *replica) blockRequest(key blockKey) readcache.Request[*buffer] {
	size := r.manager.blocks.capacity(key.size)
	load := func(ctx context.Context) (*buffer, int64, error) {
		b := r.manager.blocks.get(key.size)
		return b, size, r.manager.readRange(ctx, rangeKey(key), b.data)
	}
	return readcache.Request[*buffer]{Key: key, Size: size, Load: load, Done: r.log.Wake, Recycle: (*buffer).recycle}
}

func (r *replica) indexRequest(s segment) readcache.Request[*index] {
	return rangeRequest(r, indexKey(s), func(b []byte) (*index, error) {
		return decodeIndex(b, s.bytes)
	})
}

func (r *replica) chunkRequest(s segment, x *index, c chunk) readcache.Request[[]byte] {
	return rangeRequest(r, chunkKey(s, c), func(b []byte) ([]byte, error) { return b, x.verify(c, b) })
}

func rangeRequest[V any](r *replica, key rangeKey, parse func([]byte) (V, error)) readcache.Request[V] {
	load := func(ctx context.Context) (value V, _ int64, err error) {
		b := make([]byte, key.size)
		if err = r.manager.readRange(ctx, key, b); err != nil {
			return value, 0, err
		}
		if value, err = parse(b); err != nil {
			err = fmt.Errorf("object %s at byte %d: %w", key.object, key.position, err)
		}
		return value, key.size, err
	}
	return readcache.Request[V]{Key: key, Size: key.size, Load: load, Done: r.log.Wake}
}

func (m *Manager) readRange(ctx context.Context, key rangeKey, dst []byte) error {
	err := m.call(ctx, func(ctx context.Context, store objstore.Store) error {
		return store.ReadRange(ctx, key.object, dst, key.position)
	})
	if err == nil {
		m.o.Events.Read(key.size)
	}
	return err
}
