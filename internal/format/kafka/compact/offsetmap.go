// Package compact decides which records survive compaction. It does no I/O: a [Pass] is shown the dirty batches to index their
// keys, then every batch to filter it.
package compact

import (
	"hash/maphash"
	"math"
)

// offsetMap maps keys to their latest offset in bounded memory. A key is represented by 96 bits of hash, seeded at random for
// each pass: with 2^22 keys and 2^30 lookups the chance of a collision is 2^-44.
type offsetMap struct {
	seeds [2]maphash.Seed
	slots []slot // open addressing
	limit int    // slots at most
	used  int
	base  int64  // the first offset put
	sink  uint32 // keeps the loads of prefetch
}

type slot struct {
	high   uint64
	low    uint32
	offset uint32 // relative to base, plus 1; 0 marks a free slot
}

const (
	slotBytes = 16
	growth    = 4 // the old table is alive during growth, and adds a quarter at most
	minSlots  = 1 << 10
)

func newOffsetMap(bytes int64) *offsetMap {
	m := &offsetMap{
		seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()},
		limit: int(min(max(bytes/slotBytes, 2), math.MaxInt32)),
	}
	m.grow()
	return m
}

// grow moves to the next of the sizes limit/4^n.
func (m *offsetMap) grow() {
	old, n := m.slots, m.limit
	for n/growth > max(len(old), minSlots) {
		n /= growth
	}
	m.slots = make([]slot, n)
	for _, s := range old {
		if s.offset != 0 {
			*m.find(s) = s
		}
	}
}

func (m *offsetMap) hash(key []byte) slot {
	return slot{high: maphash.Bytes(m.seeds[0], key), low: uint32(maphash.Bytes(m.seeds[1], key))}
}

func (m *offsetMap) home(h slot) int { return int(h.high >> 32 * uint64(len(m.slots)) >> 32) }

// prefetch loads the slot of a hash. No branch depends on it, so the cache misses of many calls overlap.
func (m *offsetMap) prefetch(h slot) { m.sink += m.slots[m.home(h)].low }

// span is the most offsets that a bitmap may cover: it then takes an eighth of the map's memory limit.
func (m *offsetMap) span() int64 { return int64(m.limit) * slotBytes }

// find returns the slot with the hash of h, or the free one where it belongs.
func (m *offsetMap) find(h slot) *slot {
	for i := m.home(h); ; {
		if s := &m.slots[i]; s.offset == 0 || (s.high == h.high && s.low == h.low) {
			return s
		}
		i++
		if i == len(m.slots) {
			i = 0
		}
	}
}

// put records a key's offset, which is above all earlier ones. It is false if the map is full. An empty map is never full.
func (m *offsetMap) put(h slot, offset int64) bool {
	if m.used == 0 {
		m.base = offset
	}
	if offset-m.base >= math.MaxUint32 {
		return false
	}
	if m.used > len(m.slots)/2 && len(m.slots) < m.limit {
		m.grow()
	}
	s := m.find(h)
	if s.offset == 0 {
		if int64(m.used) >= int64(m.limit)*9/10 {
			return false
		}
		m.used++
	}
	h.offset = uint32(offset-m.base) + 1
	*s = h
	return true
}

// latest returns the key's offset, or -1.
func (m *offsetMap) latest(key []byte) int64 {
	if s := m.find(m.hash(key)); s.offset != 0 {
		return m.base + int64(s.offset) - 1
	}
	return -1
}

// offsets returns the map's offsets, which lie in [from, to), as bits counted from the first. It is nil beyond the span.
func (m *offsetMap) offsets(from, to int64) bitmap {
	if to-from > m.span() {
		return nil
	}
	bits := make(bitmap, (to-from)/64+1)
	for _, s := range m.slots {
		if s.offset != 0 {
			bits.set(m.base + int64(s.offset) - 1 - from)
		}
	}
	return bits
}

type bitmap []uint64

func (b bitmap) has(i int64) bool { return b[i/64]>>(i%64)&1 != 0 }

func (b bitmap) set(i int64) { b[i/64] |= 1 << (i % 64) }
