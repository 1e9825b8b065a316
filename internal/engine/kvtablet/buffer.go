package kvtablet

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"runtime"
	"slices"
	"sync"
)

const (
	bufferPageBytes = 1 << 16
	// bufferedRowBytes is the memory of a row in buffer.rows and in the sorted runs.
	bufferedRowBytes = 8
)

var keySeed = maphash.MakeSeed()

// hashKey returns the hash by which buffers and filters find a key.
func hashKey(key []byte) uint64 { return maphash.Bytes(keySeed, key) }

func hashKeys(entries []entry) []uint64 {
	hashes := make([]uint64, len(entries))
	for i, e := range entries {
		hashes[i] = hashKey(e.key)
	}
	return hashes
}

// position is the number of a row's page times bufferPageBytes, plus its offset there. A newer row has a higher one.
type position uint32

// pages hold rows: the lengths of the key and the value as varints, the key, and the value, which is empty for a delete. A row
// that is larger than bufferPageBytes has a page of its own.
type pages [][]byte

func (p pages) entry(at position) entry {
	row := p[at/bufferPageBytes][at%bufferPageBytes:]
	keyBytes, n := binary.Uvarint(row)
	valueBytes, m := binary.Uvarint(row[n:])
	row = row[n+m:]
	if valueBytes == 0 {
		return entry{key: row[:keyBytes]}
	}
	return entry{key: row[:keyBytes], value: row[keyBytes:][:valueBytes]}
}

// buffer holds durable rows until they are flushed to Pebble's files. It takes the place of Pebble's memtable, whose skiplist costs
// a cache miss for each level. A hash table finds a key's newest row, and rows are sorted only when they are read in order.
//
// A row is never changed or moved, so a [bufferView] needs no lock. Tablet.applying guards the fields above sorting.
type buffer struct {
	pages     pages
	pageBytes int // of all pages
	used      int // bytes of the last page
	rows      []position
	slots     []bufferSlot // with linear probing; at most three quarters are used
	keys      int

	flushed chan struct{} // closed once Pebble's files have all rows

	sorting sync.Mutex
	sorted  sortedRows
}

// bufferSlot is free if its tag is 0.
type bufferSlot struct {
	tag uint32
	at  position
}

func tagOf(hash uint64) uint32 { return max(uint32(hash>>32), 1) }

// newBuffer allocates memory only as rows are added.
func newBuffer() *buffer { return &buffer{flushed: make(chan struct{})} }

// bytes returns the memory that the buffer holds. It may be nil.
func (b *buffer) bytes() int64 {
	if b == nil {
		return 0
	}
	return int64(b.pageBytes + bufferedRowBytes*cap(b.rows) + slotBytes*len(b.slots))
}

func (b *buffer) firstSlot(tag uint32) int { return int(uint64(tag) * uint64(len(b.slots)) >> 32) }

// slotOf returns the slot that has a key, or the free one for it.
func (b *buffer) slotOf(tag uint32, key []byte) *bufferSlot {
	for at := b.firstSlot(tag); ; at = (at + 1) & (len(b.slots) - 1) {
		s := &b.slots[at]
		if s.tag == 0 || (s.tag == tag && bytes.Equal(b.pages.entry(s.at).key, key)) {
			return s
		}
	}
}

// prefetch reads the slots of the first prefetchKeys hashes. No load depends on another, so the processor waits for many at once.
func (b *buffer) prefetch(hashes []uint64) {
	var sum uint32
	for _, hash := range hashes[:min(len(hashes), prefetchKeys)] {
		sum += b.slots[b.firstSlot(tagOf(hash))].tag
	}
	runtime.KeepAlive(sum)
}

// add copies entries, of which later ones replace earlier ones. hashes has the hash of each entry's key.
func (b *buffer) add(entries []entry, hashes []uint64) {
	for i, e := range entries {
		if b.keys >= len(b.slots)*3/4 {
			b.growSlots()
		}
		if i%prefetchKeys == 0 {
			b.prefetch(hashes[i:])
		}
		tag := tagOf(hashes[i])
		s := b.slotOf(tag, e.key)
		if s.tag == 0 {
			b.keys++
		}
		*s = bufferSlot{tag: tag, at: b.appendRow(e)}
	}
}

// growSlots keeps their number a power of two.
func (b *buffer) growSlots() {
	before := b.slots
	b.slots = make([]bufferSlot, max(2*len(before), minSlots))
	for _, s := range before {
		if s.tag != 0 {
			at := b.firstSlot(s.tag)
			for b.slots[at].tag != 0 {
				at = (at + 1) & (len(b.slots) - 1)
			}
			b.slots[at] = s
		}
	}
}

func (b *buffer) appendRow(e entry) position {
	var space [2 * binary.MaxVarintLen32]byte
	header := binary.AppendUvarint(space[:0], uint64(len(e.key)))
	header = binary.AppendUvarint(header, uint64(len(e.value)))
	size := len(header) + len(e.key) + len(e.value)
	if len(b.pages) == 0 || b.used+size > len(b.pages[len(b.pages)-1]) {
		page := make([]byte, max(size, min(b.pageBytes, bufferPageBytes)))
		b.pages = append(b.pages, page)
		b.pageBytes += len(page)
		b.used = 0
	}
	last := len(b.pages) - 1
	at := position(last*bufferPageBytes + b.used)
	b.used += copy(b.pages[last][b.used:], header)
	b.used += copy(b.pages[last][b.used:], e.key)
	b.used += copy(b.pages[last][b.used:], e.value)
	b.rows = append(b.rows, at)
	return at
}

// resolve fills in the plain values of the entries at the given indices, and returns the indices that the buffer lacks, in order
// and in the same slice. It stops copying once memory exceeds limit. The buffer may be nil.
func (b *buffer) resolve(entries []entry, hashes []uint64, indices []int32, memory *arena, limit int) (missing []int32) {
	if b == nil || b.keys == 0 {
		return indices
	}
	var values unpacker
	missing = indices[:0]
	for n, i := range indices {
		if n%prefetchKeys == 0 {
			b.prefetch(hashes[i:]) // most indices are consecutive
		}
		s := b.slotOf(tagOf(hashes[i]), entries[i].key)
		if s.tag == 0 {
			missing = append(missing, i)
		} else if value := b.pages.entry(s.at).value; value != nil && memory.size <= limit {
			entries[i].value = memory.copy(values.plain(value))
		}
	}
	return missing
}

// bufferView is the rows that a buffer had at one moment. There is at least one.
type bufferView struct {
	buffer *buffer
	pages  pages
	rows   []position
}

// appendView appends nothing for a buffer that is nil or empty.
func (b *buffer) appendView(views []bufferView) []bufferView {
	if b == nil || len(b.rows) == 0 {
		return views
	}
	return append(views, bufferView{buffer: b, pages: b.pages, rows: b.rows})
}

// sortedRows divides the oldest rows of a buffer into runs, oldest first. A run is in the order of keys, and has the newest row of
// a key first. The slices never change.
type sortedRows struct {
	pages pages
	runs  [][]position
	rows  int
}

// sort returns runs with all rows of the view, and maybe newer ones. Each run is more than twice as long as the next, so there are
// few, and reads that alternate with writes sort a row only a logarithmic number of times.
func (v bufferView) sort() sortedRows {
	b := v.buffer
	b.sorting.Lock()
	defer b.sorting.Unlock()
	runs, from := b.sorted.runs, b.sorted.rows
	if from >= len(v.rows) {
		return b.sorted
	}
	for len(runs) > 0 && len(runs[len(runs)-1]) <= 2*(len(v.rows)-from) {
		from -= len(runs[len(runs)-1])
		runs = runs[:len(runs)-1]
	}
	run := slices.Clone(v.rows[from:])
	slices.Reverse(run)
	sortByKey(run, func(at position) []byte { return v.pages.entry(at).key })
	b.sorted = sortedRows{pages: v.pages, runs: append(slices.Clip(runs), run), rows: len(v.rows)}
	return b.sorted
}
