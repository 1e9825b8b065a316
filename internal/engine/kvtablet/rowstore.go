package kvtablet

import (
	"errors"
	"sync"
	"sync/atomic"
)

// rowStore has the rows at one offset of the changelog: the newest in its buffers, and the others in the database.
type rowStore struct {
	o     *Options
	life  *lifetime
	local *localFiles
	db    *database

	// The active buffer is flushed at bufferBytes plus bufferLoan.
	bufferBytes  int64
	bufferLoan   atomic.Int64
	loanReduced  chan struct{} // wakes an idle applier, which returns the memory
	fillsBuffers atomic.Bool   // the last flush was of at least bufferBytes

	background sync.WaitGroup // a flush, and the building of a filter

	applying    sync.RWMutex
	applied     int64 // the buffers and Pebble have exactly the changelog below it
	active      *buffer
	frozen      *buffer         // that is being flushed, or nil
	count       rowCount        // at applied
	scans       map[*Scan]int64 // the offset of the oldest change whose replaced row each keeps
	unpurged    int64           // offset of the oldest change whose replaced row the buffers or files may hold, or purged
	appliedCost int64           // the replayCost of all that was applied
	unsaved     atomic.Int64    // the replayCost of what was applied since the last snapshot
	flushed     <-chan struct{} // of the buffer that was frozen last, or nil
	flushPoint  savePoint       // what the files have then

	// These agree with Pebble for all keys that no buffer has.
	cached cacheView
	filter atomic.Pointer[keyFilter] // may hold nil

	emptyReads atomic.Int64 // of keys that Pebble lacked, since the filter was built

	sweepFrom []byte // the next key to check for an expired tombstone; only the applier uses it

	times timeIndex // covers all rows that are applied
	// undated is a time after which no row was written that is stored without its write time.
	undated atomic.Pointer[writeTime]
}

// startAt says that the database has the rows of a snapshot. It comes before any other use.
func (r *rowStore) startAt(m manifest) {
	r.applied = m.Offset
	r.count = newRowCount(m.rows())
	r.unpurged = purged
	if m.Purged < m.Offset {
		r.unpurged = m.Purged
	}
	r.startTimes(m)
}

// closeScans is for a tablet that has stopped, once nothing else uses the rows.
func (r *rowStore) closeScans() (err error) {
	for s := range r.scans {
		err = errors.Join(err, s.source.files.Close())
		*s.source = rowSource{}
	}
	r.scans = nil
	return err
}

// release gives the memory back to the environment.
func (r *rowStore) release() {
	r.o.Env.unregister(r)
	r.active, r.frozen = nil, nil
	r.filter.Store(nil)
}

// position returns the offset of the rows, and their number.
func (r *rowStore) position() savePoint {
	r.applying.RLock()
	defer r.applying.RUnlock()
	return r.appliedPoint()
}

// oldestUnpurged returns the offset of the oldest change whose replaced row may still be stored, or purged.
func (r *rowStore) oldestUnpurged() int64 {
	r.applying.RLock()
	defer r.applying.RUnlock()
	return r.unpurged
}

// savePoint is an offset at which a snapshot can be taken.
type savePoint struct {
	offset int64
	count  rowCount
	cost   int64 // rowStore.appliedCost
}

// appliedManifest is manifestAt for all that has been applied.
func (r *rowStore) appliedManifest() (m manifest, saved int64, err error) {
	r.applying.RLock()
	m, saved = r.manifestAt(r.appliedPoint())
	err = r.iterateFrom(r.currentRows(), r.applying.RUnlock, func(it *iterator) error {
		m.Empty, m.TombstonesExpireMs = r.onlyTombstones(it)
		return nil
	})
	return m, saved, err
}

// flushedManifest is manifestAt for the newest flush, with a channel that is closed at its end. Before the first, all results are zero.
func (r *rowStore) flushedManifest() (m manifest, saved int64, flushed <-chan struct{}) {
	r.applying.RLock()
	defer r.applying.RUnlock()
	if r.flushed != nil {
		m, saved = r.manifestAt(r.flushPoint)
	}
	return m, saved, r.flushed
}

// appliedPoint needs r.applying.
func (r *rowStore) appliedPoint() savePoint {
	return savePoint{offset: r.applied, count: r.count, cost: r.appliedCost}
}

// manifestAt returns a manifest without files, and the replayCost that it saves. It needs r.applying, and no snapshot
// may be stored until the result is.
func (r *rowStore) manifestAt(p savePoint) (m manifest, saved int64) {
	m = manifest{Offset: p.offset, Purged: min(r.unpurged, p.offset), Rows: p.count.rows(), Times: r.timesToSave()}
	return m, r.unsaved.Load() - (r.appliedCost - p.cost)
}

func (r *rowStore) apply(u *update) error {
	entries, err := r.expiredTombstones(u)
	if err != nil {
		return err
	}
	if len(entries) == 0 {
		entries = u.entries
	} else {
		entries = append(entries, u.entries...) // last, so that they override
	}
	ttl := r.o.RowTTL()
	entries, times := r.dateRows(ttl, entries, u.writtenMs)
	p := packers.Get().(*packer)
	entries = p.pack(entries)
	hashes := hashKeys(entries)
	r.applying.Lock()
	r.addToBuffer(entries, hashes)
	r.times.note(ttl, entries, times)
	r.applied, r.unpurged, r.count = u.end, min(r.unpurged, u.replacing), r.count.after(u)
	r.appliedCost += u.replayCost
	r.unsaved.Add(u.replayCost)
	r.applying.Unlock()
	p.release()
	return r.flushIfFull()
}
