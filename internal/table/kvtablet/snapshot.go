package kvtablet

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"io"
	"maps"
	"math"
	"path"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/table/tablet"
)

// Snapshot uploads the files that changed since the last snapshot and deletes those no longer needed. Writes continue.
func (t *Tablet) Snapshot(ctx context.Context) error { return t.snapshotPast(ctx, math.MaxInt64) }

// FinalSnapshot is [Tablet.Snapshot] for a tablet whose next leader is waiting. It leaves the merging of small files to that one.
func (t *Tablet) FinalSnapshot(ctx context.Context) error {
	t.handingOver.Store(true)
	return t.Snapshot(ctx)
}

// Trim trims the changelog, after taking a snapshot if the newest one is below offset. It waits for the download, since
// only the changelog can replace a file that turns out to be damaged.
func (t *Tablet) Trim(ctx context.Context, offset int64) error {
	if start, hw := t.o.Log.LogStart(), t.o.Log.HighWatermark(); offset > hw {
		return tablet.OutOfRange(offset, start, hw)
	}
	if err := t.awaitDownload(ctx); err != nil {
		return err
	}
	t.writing.Lock() // a write can be durable before it has entered the buffer
	drained := t.prewrite.drained()
	t.writing.Unlock()
	if err := t.await(ctx, drained); err != nil {
		return err
	}
	if err := t.snapshotPast(ctx, offset); err != nil {
		return err
	}
	return t.o.Log.TrimChangelog(ctx, offset)
}

func (t *Tablet) snapshotPast(ctx context.Context, offset int64) error {
	return t.save(ctx, func(ctx context.Context) error {
		t.applying.Lock()
		applied, rows := t.applied, t.count.rows()
		t.applying.Unlock()
		if t.manifest.Offset < min(offset, applied) {
			return t.snapshot(ctx)
		}
		if t.manifest.Offset != applied || t.manifest.rows() != nil || rows == nil || t.unsettled {
			return nil
		}
		counted := t.manifest // so that a bucket without writes is counted only once
		counted.Rows = rows
		return t.replaceManifest(ctx, counted)
	})
}

// save runs f while the database is open and nothing else changes the snapshot. Its context ends with the tablet.
func (t *Tablet) save(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.life, cancel)()
	t.saving.Lock()
	defer t.saving.Unlock()
	return t.use(func() error { return f(ctx) })
}

// savePoint is an offset at which a snapshot can be taken.
type savePoint struct {
	offset int64
	count  rowCount
	cost   int64 // Tablet.appliedCost
}

// appliedPoint needs t.applying.
func (t *Tablet) appliedPoint() savePoint {
	return savePoint{offset: t.applied, count: t.count, cost: t.appliedCost}
}

// manifestAt returns a manifest without files, and the replayCost that it saves. It needs t.saving and t.applying.
func (t *Tablet) manifestAt(p savePoint) (m manifest, saved int64) {
	m = manifest{Offset: p.offset, Purged: min(t.unpurged, p.offset), Rows: p.count.rows()}
	return m, t.unsaved.Load() - (t.appliedCost - p.cost)
}

// SnapshotFlushed takes the snapshot that [Tablet.SnapshotDue] asks for. It leaves the active buffer to the replay if it can: flushing
// one that is nearly empty brings the next compaction as much closer as flushing a full one.
func (t *Tablet) SnapshotFlushed(ctx context.Context) error {
	return t.save(ctx, func(ctx context.Context) error {
		var next manifest
		var saved int64
		t.applying.Lock()
		flushed := t.flushed
		if flushed != nil {
			next, saved = t.manifestAt(t.flushPoint)
		}
		t.applying.Unlock()
		mayBeEmpty := next.Rows == nil || *next.Rows == 0
		if mayBeEmpty || (t.replayTooLong() && saved < t.ReplayBytes()/2) {
			return t.snapshot(ctx)
		}
		if err := cmp.Or(t.await(ctx, flushed), t.Err()); err != nil {
			return err
		}
		return t.publish(ctx, next, saved)
	})
}

func (t *Tablet) snapshot(ctx context.Context) error {
	t.applying.RLock()
	next, saved := t.manifestAt(t.appliedPoint())
	err := t.iterateFrom(t.currentRows(), t.applying.RUnlock, func(it *iterator) error {
		next.Empty, next.TombstonesExpireMs = t.onlyTombstones(it)
		return nil
	})
	if err != nil {
		return err
	}
	if err := t.flush(ctx); err != nil {
		return cmp.Or(t.Err(), err)
	}
	return t.publish(ctx, next, saved)
}

// publish makes Pebble's files the snapshot. They must have all changes below the manifest's offset.
func (t *Tablet) publish(ctx context.Context, next manifest, saved int64) error {
	if !t.handingOver.Load() && !t.isDownloading() {
		if err := t.mergeSmallFiles(ctx); err != nil {
			return cmp.Or(t.Err(), err)
		}
	}
	wasSwept := t.swept && !t.unsettled
	before := t.snapshotObjects()
	t.unsettled = true
	storesList := t.mayStoreList()
	files, err := t.uploadCheckpoint(ctx, storesList)
	var base listBase
	if err == nil && storesList {
		next.List, base, err = t.storeList(ctx, files)
	} else {
		next.Files = files
	}
	if err != nil {
		return cmp.Or(t.Err(), err)
	}
	if err := t.replaceManifest(ctx, next); err != nil {
		return err
	}
	t.files, t.listBase = files, base
	clear(t.uploaded)
	t.unsettled, t.swept = false, false
	t.unsaved.Add(-saved)
	t.countSnapshotBytes()
	t.o.Env.counters.Snapshots.Add(1)
	if wasSwept {
		return errors.Join(t.pruneKept(), t.deleteReplaced(ctx, before))
	}
	return errors.Join(t.pruneKept(), t.sweep(ctx))
}

func (t *Tablet) countSnapshotBytes() {
	size := tableBytes(t.files)
	before := t.snapshotBytes.Swap(size)
	t.o.Env.snapshotBytes.Add(size - before)
	t.o.Env.fitBlockCache()
}

// snapshotObjects returns the keys of the snapshot's objects.
func (t *Tablet) snapshotObjects() map[string]bool {
	keys := map[string]bool{}
	for _, f := range slices.Concat(t.files, t.manifest.List.objects()) {
		if f.hasObject() {
			keys[t.objectKey(f)] = true
		}
	}
	return keys
}

// sweep deletes the objects that are not the snapshot's, except those of later leaders. A download may still need replaced ones.
func (t *Tablet) sweep(ctx context.Context) error {
	if t.swept || t.unsettled || t.isDownloading() {
		return nil
	}
	listed, newer := t.snapshotObjects(), t.o.Prefix+epochDir(t.o.Log.LeaderEpoch()+1)
	err := deleteObjects(ctx, t.o.Objects, t.o.Prefix, func(key string) bool { return listed[key] || key >= newer })
	t.swept = err == nil
	return err
}

// deleteReplaced is a sweep without a listing, for a store that had only the objects of the snapshot before. It changes their map.
func (t *Tablet) deleteReplaced(ctx context.Context, before map[string]bool) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	for key := range t.snapshotObjects() {
		delete(before, key)
	}
	err := t.o.Objects.Delete(ctx, slices.Sorted(maps.Keys(before))...)
	t.swept = err == nil
	return err
}

// uploadCheckpoint returns the files of a new checkpoint. For a [fileList], it uploads only table files, and reads the others.
func (t *Tablet) uploadCheckpoint(ctx context.Context, forList bool) (files []file, err error) {
	fs, objectDir := t.o.Env.fs, t.newObjectDir()
	attempt := path.Base(objectDir)
	scratch, dir := fs.PathJoin(t.dir, "copy-"+attempt), fs.PathJoin(t.dir, "checkpoint-"+attempt)
	defer func() { err = errors.Join(err, fs.RemoveAll(scratch), fs.RemoveAll(dir)) }()
	isComplete := !t.isDownloading()
	if err := t.checkpoint(ctx, scratch, dir); err != nil {
		return nil, err
	}
	names, err := fs.List(dir)
	if err != nil {
		return nil, err
	}
	for _, f := range t.files {
		t.uploaded[f.Name] = f
	}
	files = make([]file, len(names))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentUploads)
	for i, name := range names {
		if f := t.uploaded[name]; f.isTable() {
			files[i] = f
			continue
		}
		group.Go(func() (err error) {
			f := file{Dir: objectDir, Name: name}
			if forList && !f.isTable() {
				files[i], err = readSmallFile(fs, dir, name)
				return err
			}
			if err := t.upload(ctx, dir, &f); err != nil {
				return err
			}
			t.keep(dir, f)
			files[i] = f
			return nil
		})
	}
	err = group.Wait()
	for _, f := range files {
		if f.isTable() {
			t.uploaded[f.Name] = f
		}
	}
	if err != nil || !forList {
		return files, err
	}
	for i, f := range files {
		// Files of earlier releases get their checksum here too.
		if f.isTable() && f.Size > chunkBytes && f.TailCRC == 0 && (isComplete || f.Dir == objectDir) {
			files[i].TailCRC, err = checksumFrom(fs, fs.PathJoin(dir, f.Name), f.Size-chunkBytes)
			if err != nil {
				return nil, err
			}
		}
	}
	return files, nil
}

// readSmallFile returns a file with its content, for a [fileList].
func readSmallFile(fs vfs.FS, dir, name string) (file, error) {
	local, err := fs.Open(fs.PathJoin(dir, name))
	if err != nil {
		return file{}, err
	}
	content, err := io.ReadAll(local)
	f := file{Name: name, Size: int64(len(content)), CRC: crc32.Checksum(content, castagnoli), content: string(content)}
	return f, errors.Join(err, local.Close())
}
