package kvtablet

import (
	"bytes"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
)

// purged is the value of Tablet.unpurged while the buffers and files hold no replaced row.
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
	return t.save(ctx, func(ctx context.Context) error {
		start := t.o.Log.LogStart()
		t.applying.Lock()
		due := t.unpurged < start
		t.applying.Unlock()
		if due {
			if err := t.dropReplaced(ctx); err != nil {
				return err
			}
		}
		t.applying.Lock()
		improved := t.manifest.Purged < min(t.unpurged, start)
		t.applying.Unlock()
		if improved {
			return t.snapshot(ctx)
		}
		return t.sweep(ctx)
	})
}

// dropReplaced rewrites the files that hold replaced rows or tombstones.
func (t *Tablet) dropReplaced(ctx context.Context) error {
	if err := t.awaitDownload(ctx); err != nil {
		return err
	}
	t.listBase = listBase{} // it has the first and last keys of earlier files
	t.swept = false         // a former leader may have finished an upload since the last listing
	t.applying.Lock()
	before := t.unpurged
	t.unpurged = purged
	for _, offset := range t.scans {
		t.unpurged = min(t.unpurged, offset)
	}
	t.applying.Unlock()
	done, err := t.compactTombstones(ctx)
	if !done {
		t.applying.Lock()
		t.unpurged = min(t.unpurged, before)
		t.applying.Unlock()
	}
	return err
}

// compactTombstones compacts everything, and reports whether no key that was deleted before the call is left in a tombstone.
// An open scan can prevent that.
//
// Pebble moves a file down without rewriting it if nothing overlaps it, and never rewrites the last level on request.
// Writing one of the file's keys again makes the next compaction merge it. For a deleted key that writes a new tombstone, which
// stays if a scan is older, or if Pebble has rewritten the file by itself meanwhile. So the files with those keys are checked again.
func (t *Tablet) compactTombstones(ctx context.Context) (done bool, err error) {
	var deletedAgain [][]byte
	for first := true; ; first = false {
		if err := t.compactAll(ctx); err != nil {
			return false, err
		}
		levels, err := t.db.SSTables(pebble.WithProperties())
		if err != nil {
			return false, t.fail(err)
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
		if !first && t.hasScans() {
			return false, nil
		}
		for _, key := range keys {
			isDeleted, err := t.rewriteKey(key)
			if err != nil {
				return false, err
			}
			if isDeleted {
				deletedAgain = append(deletedAgain, key)
			}
		}
	}
}

func (t *Tablet) hasScans() bool {
	t.applying.RLock()
	defer t.applying.RUnlock()
	return len(t.scans) > 0
}

// Shrink merges all files into the last level if rows were replaced and the other levels have a fifth of the bytes. It is for a
// tablet that is no longer written, where Pebble starts no more compactions. A snapshot may be due afterwards.
func (t *Tablet) Shrink(ctx context.Context) error {
	return t.save(ctx, func(ctx context.Context) error {
		t.applying.RLock()
		replaced := t.unpurged != purged
		t.applying.RUnlock()
		metrics := t.db.Metrics()
		all := metrics.Total().TablesSize
		if !replaced || t.isDownloading() || !worthFreeing(all-metrics.Levels[len(metrics.Levels)-1].TablesSize, all) {
			return nil
		}
		return t.compactAll(ctx)
	})
}

// compactAll moves everything that has been applied to the last level.
func (t *Tablet) compactAll(ctx context.Context) error {
	if err := t.flush(ctx); err != nil {
		return err
	}
	levels, err := t.db.SSTables()
	if err != nil {
		return t.fail(err)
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
	return t.compact(ctx, []byte{}, end, true)
}

// compact is [pebble.DB.Compact]. Any error but the end of ctx fails the tablet.
func (t *Tablet) compact(ctx context.Context, first, last []byte, split bool) error {
	err := t.db.Compact(ctx, first, last, split)
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	return t.fail(err)
}

// rewriteKey writes the current state of a key again.
func (t *Tablet) rewriteKey(key []byte) (isDeleted bool, err error) {
	t.applying.Lock()
	defer t.applying.Unlock()
	again := []entry{{key: key}}
	err = t.iterateFrom(t.currentRows(), func() {}, func(it *iterator) error {
		if it.SeekGE(key) && bytes.Equal(it.Key(), key) {
			again[0].value = bytes.Clone(it.Value())
		}
		return nil
	})
	if err != nil {
		return false, err
	}
	t.addToBuffer(again, hashKeys(again))
	return again[0].value == nil, nil
}

// checkpoint writes a checkpoint of the database to dir, by way of scratch. Pebble's manifest lists the first and last key
// of files that are long gone, deleted keys among them. A database starts a new manifest with its first flush, so the
// checkpoint is taken of a copy that has just been opened.
func (t *Tablet) checkpoint(ctx context.Context, scratch, dir string) (err error) {
	if err := t.db.Checkpoint(scratch); err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	o := t.o.Env.pebbleOptions(fail)
	o.DisableAutomaticCompactions, o.DisableTableStats = true, true
	copied, err := pebble.Open(scratch, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, copied.Close()) }()
	flushed, err := copied.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-flushed:
		return copied.Checkpoint(dir)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
