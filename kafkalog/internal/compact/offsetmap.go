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
	base  int64 // the first offset put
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

// find returns the slot with the hash of h, or the free one where it belongs.
func (m *offsetMap) find(h slot) *slot {
	for i := int(h.high >> 32 * uint64(len(m.slots)) >> 32); ; {
		if s := &m.slots[i]; s.offset == 0 || s.high == h.high && s.low == h.low {
			return s
		}
		if i++; i == len(m.slots) {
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

// offsets returns the map's offsets, which lie in [from, to), as bits counted from the first. It is nil if the bits would take
// more than an eighth of the map's memory limit.
func (m *offsetMap) offsets(from, to int64) bitmap {
	if to-from > int64(m.limit)*slotBytes {
		return nil
	}
	bits := make(bitmap, (to-from)/64+1)
	for _, s := range m.slots {
		if s.offset != 0 {
			i := m.base + int64(s.offset) - 1 - from
			bits[i/64] |= 1 << (i % 64)
		}
	}
	return bits
}

type bitmap []uint64

func (b bitmap) has(i int64) bool { return b[i/64]>>(i%64)&1 != 0 }

// none reports whether no bit of [from, to) is set.
func (b bitmap) none(from, to int64) bool {
	for ; from < to; from++ {
		if b.has(from) {
			return false
		}
	}
	return true
}
