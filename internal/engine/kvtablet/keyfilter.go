package kvtablet

import (
	"bytes"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// A new filter has filterBytesPerKey for each stored key, which lets the keys grow several times, or at least one if memory is short.
	filterBytesPerKey = 4
	filterWordBytes   = 8
	// scannedBytesPerRead is how many bytes of files take about as long to scan as one key takes to read.
	scannedBytesPerRead = 1 << 10
	// minEmptyReads keeps small and quiet tablets without a filter.
	minEmptyReads = 1 << 10
	// filterStepKeys is how many keys are read with one iterator, which keeps replaced files on the disk.
	filterStepKeys = 1 << 16
)

// keyFilter is a Bloom filter of the keys in Pebble's files, which saves the read for a new key.
//
// A missing key would log an update as an insert. That cannot happen, because a filter is never stored, shrunk or cleared, and is
// consulted only once it is complete. It is put in place between two flushes. Each later flush adds its keys before they leave the
// buffer, and a scan adds those that the files already have. A filter with too many keys only saves fewer reads.
type keyFilter struct {
	words    []atomic.Uint64
	complete atomic.Bool
}

// bits returns the word of a key, and four bits in it.
func (f *keyFilter) bits(hash uint64) (word *atomic.Uint64, mask uint64) {
	mask = 1<<(hash%64) | 1<<(hash>>6%64) | 1<<(hash>>12%64) | 1<<(hash>>18%64)
	return &f.words[hash>>32*uint64(len(f.words))>>32], mask
}

// The methods below accept a nil filter.

// add takes the hashes of many keys, so that the processor can wait for several words at once.
func (f *keyFilter) add(hashes []uint64) {
	if f == nil {
		return
	}
	for some := range slices.Chunk(hashes, prefetchKeys) {
		var before [prefetchKeys]uint64
		for i, hash := range some {
			word, _ := f.bits(hash)
			before[i] = word.Load()
		}
		for i, hash := range some {
			if word, mask := f.bits(hash); before[i]&mask != mask {
				word.Or(mask)
			}
		}
	}
}

// dropAbsent returns the indices of the hashes whose keys may be in the files, in order and in the same slice.
func (f *keyFilter) dropAbsent(hashes []uint64, indices []int32) []int32 {
	if f == nil || !f.complete.Load() {
		return indices
	}
	return slices.DeleteFunc(indices, func(i int32) bool {
		word, mask := f.bits(hashes[i])
		return word.Load()&mask != mask
	})
}

func (f *keyFilter) bytes() int64 {
	if f == nil {
		return 0
	}
	return int64(len(f.words)) * filterWordBytes
}

// rebuildFilterIfDue starts to build a filter once the reads that found nothing have cost as much as that will. This one rule covers
// a tablet that was just opened, one that has outgrown its filter, and deleted keys. Only a flush calls it, after its last write.
func (r *rowStore) rebuildFilterIfDue() error {
	if r.local.isDownloading() { // the flush would wait for a request to each file
		return nil
	}
	old, reads := r.filter.Load(), r.emptyReads.Load()
	if reads < minEmptyReads || (old != nil && !old.complete.Load()) || reads < r.db.pebble.Metrics().Total().TablesSize/scannedBytesPerRead {
		return nil
	}
	levels, err := r.db.pebble.SSTables(pebble.WithProperties())
	if err != nil {
		return err
	}
	var keys int64 // or more
	for _, table := range slices.Concat(levels...) {
		keys += int64(table.Properties.NumEntries)
	}
	r.emptyReads.Store(0)
	words := r.o.Env.resizeFilter(old.bytes(), keys, keys*filterBytesPerKey) / filterWordBytes
	if words == 0 {
		r.filter.Store(nil)
		return nil
	}
	f := &keyFilter{words: make([]atomic.Uint64, words)}
	r.filter.Store(f)
	r.background.Go(func() { _ = r.life.fail(r.completeFilter(f)) })
	return nil
}

// completeFilter adds the keys of the files.
func (r *rowStore) completeFilter(f *keyFilter) error {
	var (
		next   []byte
		hashes []uint64
	)
	for more := true; more; {
		if r.life.ctx.Err() != nil {
			return nil
		}
		err := r.iterate(func() rowSource { return rowSource{files: r.db.pebble} }, func(it *iterator) error {
			more = it.SeekGE(next)
			for hashes = hashes[:0]; more && len(hashes) < filterStepKeys; more = it.Next() {
				hashes = append(hashes, hashKey(it.Key()))
			}
			f.add(hashes)
			if more {
				next = bytes.Clone(it.Key())
			}
			return it.Error()
		})
		if err != nil {
			return err
		}
	}
	r.emptyReads.Store(0)
	f.complete.Store(true)
	return nil
}

// resizeFilter takes back the bytes of a tablet's filter, and grants whole words for its next: the wanted bytes or what is free, but
// none if that is below the least.
func (e *Env) resizeFilter(held, least, wanted int64) (granted int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	free := e.maxFilterBytes - e.filterBytes.Load() + held
	if free >= least {
		granted = min(wanted+filterWordBytes-1, free) / filterWordBytes * filterWordBytes
	}
	e.filterBytes.Add(granted - held)
	return granted
}
