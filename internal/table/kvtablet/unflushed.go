package kvtablet

import (
	"hash/maphash"
	"sync/atomic"
)

// memtableBytesPerWord gives a key filter about ten bits for each of the smallest rows.
const memtableBytesPerWord = 512

// unflushedKeys tells which keys may be in Pebble's memtables, which have no Bloom filters and are slower to search than
// several levels of files. Add and rotate are called under Tablet.applying, together with the commit or flush.
type unflushedKeys struct {
	seed    maphash.Seed
	words   int
	filters atomic.Pointer[[]keyFilter] // the newest is last
}

// keyFilter is a Bloom filter of the keys that were applied between two requests for a flush.
type keyFilter struct {
	words   []atomic.Uint64
	flushed <-chan struct{} // closed once new iterators find them in files; nil for the newest
}

func newUnflushedKeys(memtable int64) *unflushedKeys {
	k := &unflushedKeys{seed: maphash.MakeSeed(), words: int(memtable / memtableBytesPerWord)}
	k.filters.Store(&[]keyFilter{{words: make([]atomic.Uint64, k.words)}})
	return k
}

// bits returns the word of a key, and three bits in it.
func (k *unflushedKeys) bits(key []byte) (word int, mask uint64) {
	hash := maphash.Bytes(k.seed, key)
	return int(hash >> 32 * uint64(k.words) >> 32), 1<<(hash%64) | 1<<(hash>>6%64) | 1<<(hash>>12%64)
}

func (k *unflushedKeys) add(entries []entry) {
	filters := *k.filters.Load()
	for _, e := range entries {
		word, mask := k.bits(e.key)
		filters[len(filters)-1].words[word].Or(mask)
	}
}

// rotate notes that all keys so far are in files when flushed is closed.
func (k *unflushedKeys) rotate(flushed <-chan struct{}) {
	filters := k.pending()
	filters[len(filters)-1].flushed = flushed
	filters = append(filters, keyFilter{words: make([]atomic.Uint64, k.words)})
	k.filters.Store(&filters)
}

// pending returns a copy of the filters whose flush has not ended.
func (k *unflushedKeys) pending() (filters []keyFilter) {
	for _, f := range *k.filters.Load() {
		select {
		case <-f.flushed:
		default:
			filters = append(filters, f)
		}
	}
	return filters
}

// split divides indices of entries, in order, into those that may be in a memtable and those that are not.
func (k *unflushedKeys) split(entries []entry, indices []int32) (maybe, not []int32) {
	filters := k.pending()
	for _, i := range indices {
		word, mask := k.bits(entries[i].key)
		found := false
		for _, f := range filters {
			found = found || f.words[word].Load()&mask == mask
		}
		if found {
			maybe = append(maybe, i)
		} else {
			not = append(not, i)
		}
	}
	return maybe, not
}
