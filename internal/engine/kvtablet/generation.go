package kvtablet

import (
	"bytes"
	"encoding/binary"
	"math"
	"sync/atomic"
)

const (
	cachedHeaderBytes = 6 // the lengths of the key, the value and the space for the value, as uint16
	maxPageBytes      = 16 << 10
	slotBytes         = 8
	minSlots          = 16
	cacheLineBytes    = 64
)

// cachedRow is a header, a key and a value, followed by the rest of its page. An empty value marks a removed row.
type cachedRow []byte

func (r cachedRow) length(field int) int { return int(binary.LittleEndian.Uint16(r[2*field:])) }
func (r cachedRow) key() []byte          { return r[cachedHeaderBytes:][:r.length(0)] }
func (r cachedRow) value() []byte        { return r[cachedHeaderBytes+r.length(0):][:r.length(1)] }
func (r cachedRow) space() int           { return r.length(2) }

func (r cachedRow) setValue(value []byte) {
	binary.LittleEndian.PutUint16(r[2:], uint16(len(value)))
	copy(r.value(), value)
}

// generation is a hash table of rows, which are appended to pages and freed all at once. A row displaces another with the same
// hash. It is not a Go map because that cannot be prefetched, and waiting for memory is most of the cost of a hit.
type generation struct {
	pageBytes, maxPages, maxSlots int
	allocated                     *atomic.Int64 // bytes of the whole cache

	slots     []slot // with linear probing; at most three quarters are used
	usedSlots int
	pages     [][]byte
	usedPages int
	touched   uint32 // keeps the compiler from dropping the loads of prefetch
}

// slot is free if its hash is 0.
type slot struct {
	hash         uint32
	page, offset uint16
}

// newGeneration allocates nothing yet. memory is at most 1 GiB, of which the slots may take a fifth.
func newGeneration(memory int, allocated *atomic.Int64) generation {
	data := memory / 5 * 4
	pages := data/maxPageBytes + 1
	g := generation{pageBytes: max(data/pages, 1), allocated: allocated}
	g.resize(memory)
	return g
}

// resize takes at least the memory that the generation began with. If it holds more, it frees its oldest pages and their rows.
func (g *generation) resize(memory int) {
	g.maxPages = min(memory/5*4/g.pageBytes, math.MaxUint16)
	g.maxSlots = max(memory/5/slotBytes, minSlots)
	if len(g.pages) <= g.maxPages && len(g.slots) <= g.maxSlots {
		return
	}
	dropped := g.excessPages()
	g.usedPages -= dropped
	g.allocated.Add(int64((g.usedPages - len(g.pages)) * g.pageBytes))
	g.pages = append([][]byte(nil), g.pages[dropped:][:g.usedPages]...)
	g.rehash(len(g.slots), dropped)
}

// excessPages returns how many of the oldest pages must go for the other rows to fit maxPages and maxSlots.
func (g *generation) excessPages() (pages int) {
	rowsOf := make([]int, g.usedPages)
	for _, s := range g.slots {
		if s.hash != 0 {
			rowsOf[s.page]++
		}
	}
	for rows := g.usedSlots; rows > g.maxSlots*3/4 || g.usedPages-pages > g.maxPages; pages++ {
		rows -= rowsOf[pages]
	}
	return pages
}

func (g *generation) firstSlot(hash uint32) int {
	return int(uint64(hash) * uint64(len(g.slots)) >> 32)
}

// slotOf returns the slot that has a hash, or the free one for it.
func (g *generation) slotOf(hash uint32) *slot {
	at := g.firstSlot(hash)
	for g.slots[at].hash != hash && g.slots[at].hash != 0 {
		at++
		if at == len(g.slots) {
			at = 0
		}
	}
	return &g.slots[at]
}

// prefetch reads the slots and then the rows of up to prefetchKeys keys. No load in those loops depends on another, so the
// processor waits for many at once.
func (g *generation) prefetch(keys []hashedKey) {
	if g.usedSlots == 0 {
		return
	}
	var sum uint32
	for _, k := range keys {
		sum += g.slots[g.firstSlot(k.hash)].hash
	}
	found := make([]slot, 0, prefetchKeys)
	for _, k := range keys {
		found = append(found, *g.slotOf(k.hash)) // a free one points to the first row
	}
	for _, s := range found {
		row := g.pages[s.page][s.offset:]
		sum += uint32(row[0] + row[min(cacheLineBytes, len(row))-1])
	}
	g.touched = sum
}

// find returns nil unless the generation has a value for the key.
func (g *generation) find(hash uint32, key []byte) cachedRow {
	if g.usedSlots == 0 {
		return nil
	}
	s := g.slotOf(hash)
	if s.hash == 0 {
		return nil
	}
	row := cachedRow(g.pages[s.page][s.offset:])
	if len(row.value()) == 0 || !bytes.Equal(row.key(), key) {
		return nil
	}
	return row
}

// fits reports whether a row of at most pageBytes can be added.
func (g *generation) fits(size int) bool {
	return g.usedSlots < g.maxSlots*3/4 && (g.usedPages < g.maxPages || g.fitsLastPage(size))
}

func (g *generation) fitsLastPage(size int) bool {
	return g.usedPages > 0 && len(g.pages[g.usedPages-1])+size <= g.pageBytes
}

func (g *generation) add(hash uint32, key, value []byte) {
	if g.usedSlots >= len(g.slots)*3/4 {
		g.rehash(max(len(g.slots)*3/2, minSlots), 0)
	}
	if !g.fitsLastPage(cachedHeaderBytes + len(key) + len(value)) {
		g.startPage()
	}
	last := g.usedPages - 1
	page := g.pages[last]
	s := g.slotOf(hash)
	if s.hash == 0 {
		g.usedSlots++
	}
	*s = slot{hash: hash, page: uint16(last), offset: uint16(len(page))}
	for _, length := range [...]int{len(key), len(value), len(value)} {
		page = binary.LittleEndian.AppendUint16(page, uint16(length))
	}
	g.pages[last] = append(append(page, key...), value...)
}

// rehash moves the rows to a table of up to so many slots, except for those of the first pages, which were dropped.
func (g *generation) rehash(slots, droppedPages int) {
	before := g.slots
	g.slots = make([]slot, min(slots, g.maxSlots))
	g.allocated.Add(int64(len(g.slots)-len(before)) * slotBytes)
	g.usedSlots = 0
	for _, s := range before {
		if s.hash != 0 && int(s.page) >= droppedPages {
			s.page -= uint16(droppedPages)
			*g.slotOf(s.hash) = s
			g.usedSlots++
		}
	}
}

func (g *generation) startPage() {
	if g.usedPages == len(g.pages) {
		g.pages = append(g.pages, make([]byte, g.pageBytes))
		g.allocated.Add(int64(g.pageBytes))
	}
	g.pages[g.usedPages] = g.pages[g.usedPages][:0]
	g.usedPages++
}

// reset drops all rows and keeps their memory.
func (g *generation) reset() {
	clear(g.slots)
	g.usedSlots = 0
	g.usedPages = 0
}
