package kvtablet

import (
	"bytes"
	"context"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

// purged is the value of rowStore.unpurged while the buffers and files hold no replaced row.
const purged = math.MaxInt64

// firstReplacing returns the offset of the first change of a batch that deletes or overwrites a row, or purged.
func firstReplacing(base int64, changes []byte) int64 {
	for i, change := range changes {
		if change != arrowbatch.Insert {
			return base + int64(i)
		}
	}
	return purged
}

// Purge removes deleted and overwritten rows from the snapshot in the object store. Pebble alone would keep them until
// other writes happen to compact their files. A replaced row is also in the change that replaced it, so Purge does nothing
// until the changelog has been trimmed past such a change: under retention it rewrites files about once per retention
// period. Rows that an open scan can still read are left to a later call.
func (t *Tablet) Purge(ctx context.Context) error {
	return t.snapshots.save(ctx, func(ctx context.Context) error {
		start := t.o.Log.LogStart()
		if t.rows.oldestUnpurged() < start {
			if err := t.local.awaitDownload(ctx); err != nil {
				return err
			}
			t.snapshots.forgetListBase()
			t.snapshots.forgetSweep()
			if err := t.rows.dropReplaced(ctx); err != nil {
				return err
			}
		}
		if t.snapshots.manifest.Purged < min(t.rows.oldestUnpurged(), start) {
			return t.snapshot(ctx)
		}
		return t.snapshots.sweep(ctx)
	})
}

// dropReplaced rewrites the files that hold replaced rows or tombstones. The download must have ended.
func (r *rowStore) dropReplaced(ctx context.Context) error {
	r.applying.Lock()
	before := r.unpurged
	r.unpurged = purged
	for _, offset := range r.scans {
		r.unpurged = min(r.unpurged, offset)
	}
	r.applying.Unlock()
	done, err := r.compactTombstones(ctx)
	if !done {
		r.applying.Lock()
		r.unpurged = min(r.unpurged, before)
		r.applying.Unlock()
	}
	return err
}

// compactTombstones compacts everything, and reports whether no key that was deleted before the call is left in a tombstone.
// An open scan can prevent that.
//
// Pebble moves a file down without rewriting it if nothing overlaps it, and never rewrites the last level on request.
// Writing one of the file's keys again makes the next compaction merge it. For a deleted key that writes a new tombstone, which
// stays if a scan is older, or if Pebble has rewritten the file by itself meanwhile. So the files with those keys are checked again.
func (r *rowStore) compactTombstones(ctx context.Context) (done bool, err error) {
	var deletedAgain [][]byte
	for first := true; ; first = false {
		if err := r.compactAll(ctx); err != nil {
			return false, err
		}
		levels, err := r.db.pebble.SSTables(pebble.WithProperties())
		if err != nil {
			return false, r.life.fail(err)
		}
		var keys [][]byte
		for _, table := range levels[len(levels)-1] {
			hasTombstones := table.Properties.NumDeletions > 0
			switch {
			case first && (hasTombstones || table.Properties.SnapshotPinnedKeys > 0),
				hasTombstones && slices.ContainsFunc(deletedAgain, func(key []byte) bool { return isWithin(key, table) }):
				keys = append(keys, table.Smallest.UserKey)
			}
		}
		if len(keys) == 0 {
			return true, nil
		}
		if !first && r.hasScans() {
			return false, nil
		}
		for _, key := range keys {
			isDeleted, err := r.rewriteKey(key)
			if err != nil {
				return false, err
			}
			if isDeleted {
				deletedAgain = append(deletedAgain, key)
			}
		}
	}
}

func (r *rowStore) hasScans() bool {
	r.applying.RLock()
	defer r.applying.RUnlock()
	return len(r.scans) > 0
}

// Shrink merges all files into the last level if rows were replaced and the other levels have a fifth of the bytes. It is for a
// tablet that is no longer written, where Pebble starts no more compactions. A snapshot may be due afterwards.
func (t *Tablet) Shrink(ctx context.Context) error {
	return t.snapshots.save(ctx, func(ctx context.Context) error {
		replaced := t.rows.oldestUnpurged() != purged
		metrics := t.db.pebble.Metrics()
		all := metrics.Total().TablesSize
		if !replaced || t.local.isDownloading() || !worthFreeing(all-metrics.Levels[len(metrics.Levels)-1].TablesSize, all) {
			return nil
		}
		return t.rows.compactAll(ctx)
	})
}

// compactAll moves everything that has been applied to the last level.
func (r *rowStore) compactAll(ctx context.Context) error {
	if err := r.flush(ctx); err != nil {
		return err
	}
	levels, err := r.db.pebble.SSTables()
	if err != nil {
		return r.life.fail(err)
	}
	var end []byte
	for _, level := range levels {
		for _, table := range level {
			if bytes.Compare(table.Largest.UserKey, end) > 0 {
				end = table.Largest.UserKey
			}
		}
	}
	if end == nil {
		return nil
	}
	// Split into several compactions, so that other tablets get the shared slots in between.
	return r.db.compact(ctx, []byte{}, end, true)
}

// rewriteKey writes the current state of a key again.
func (r *rowStore) rewriteKey(key []byte) (isDeleted bool, err error) {
	r.applying.Lock()
	defer r.applying.Unlock()
	again := []entry{{key: key}}
	err = r.iterateFrom(r.currentRows(), func() {}, func(it *iterator) error {
		if it.SeekGE(key) && bytes.Equal(it.Key(), key) {
			again[0].value = bytes.Clone(it.Value())
		}
		return nil
	})
	if err != nil {
		return false, err
	}
	r.addToBuffer(again, hashKeys(again))
	return again[0].value == nil, nil
}
