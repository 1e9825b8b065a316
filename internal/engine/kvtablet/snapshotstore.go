package kvtablet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
)

// snapshotStore keeps a tablet's snapshot: the manifest in the metadata, and the files in the object store. It alone writes or deletes
// either. While the tablet is open, its methods must be called within save.
type snapshotStore struct {
	o     *Options
	life  *lifetime
	local *localFiles
	db    *database

	snapshotBytes atomic.Int64 // of the manifest's table files

	saving    sync.Mutex
	manifest  manifest
	files     []file // of the snapshot
	listBase  listBase
	uploaded  map[string]file // by name; a snapshot that follows a failed one does not upload them again
	unsettled bool            // the stored manifest may list other files than manifest, so none may be deleted
	swept     bool            // the store holds no files but the manifest's
}

// save runs f while the database is open and nothing else changes the snapshot. Its context ends with the tablet.
func (s *snapshotStore) save(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.life.ctx, cancel)()
	s.saving.Lock()
	defer s.saving.Unlock()
	return s.life.use(func() error { return f(ctx) })
}

// startOver disregards the stored snapshot, which is damaged, and goes on from a manifest without files.
func (s *snapshotStore) startOver(m manifest) {
	s.manifest = m
	s.unsettled = true
}

// loadFiles reads the manifest's list of files.
func (s *snapshotStore) loadFiles(ctx context.Context) (_ []file, err error) {
	s.files, s.listBase, err = readList(ctx, s.o.Objects, s.o.Prefix, s.manifest)
	return s.files, err
}

// replace uploads a checkpoint of the database, and then stores next as its manifest. It returns the objects of the snapshot before, for
// cleanUp, or nil if the store may hold others too.
func (s *snapshotStore) replace(ctx context.Context, next manifest) (before map[string]bool, _ error) {
	if s.swept && !s.unsettled {
		before = s.snapshotObjects()
	}
	s.unsettled = true
	files, err := s.uploadCheckpoint(ctx)
	var base listBase
	if err == nil {
		next.List, base, err = s.storeList(ctx, files)
	}
	if err != nil {
		return nil, cmp.Or(s.life.Err(), err)
	}
	if err := s.replaceManifest(ctx, next); err != nil {
		return nil, err
	}
	s.files, s.listBase = files, base
	clear(s.uploaded)
	s.unsettled, s.swept = false, false
	s.countSnapshotBytes()
	s.o.Env.counters.Snapshots.Add(1)
	return before, nil
}

// cleanUp removes the local copies and the objects that the snapshot no longer has. It takes the result of replace.
func (s *snapshotStore) cleanUp(ctx context.Context, before map[string]bool) error {
	pruneErr := s.local.pruneKept(s.files)
	if before != nil {
		return errors.Join(pruneErr, s.deleteReplaced(ctx, before))
	}
	return errors.Join(pruneErr, s.sweep(ctx))
}

// addCount gives the manifest its number of rows if it lacks that, so that a bucket without writes is counted only once.
func (s *snapshotStore) addCount(ctx context.Context, at savePoint) error {
	rows := at.count.rows()
	if s.manifest.Offset != at.offset || s.manifest.rows() != nil || rows == nil || s.unsettled {
		return nil
	}
	counted := s.manifest
	counted.Rows = rows
	return s.replaceManifest(ctx, counted)
}

// addLaterCount stores the number of rows at an offset after the snapshot.
func (s *snapshotStore) addLaterCount(ctx context.Context, counted countAt) error {
	if s.manifest.Counted == counted {
		return nil
	}
	// The stored one, since a snapshot that has failed may have replaced it.
	return s.updateManifest(ctx, func(stored *manifest) error {
		stored.Counted = counted
		return nil
	})
}

// forgetSweep makes the next sweep list the objects. A former leader may have finished an upload since the last listing.
func (s *snapshotStore) forgetSweep() { s.swept = false }

// forgetListBase makes the next list of files a whole one. The base has the first and last keys of earlier files.
func (s *snapshotStore) forgetListBase() { s.listBase = listBase{} }

// forgetPurge makes the next purge take a snapshot.
func (s *snapshotStore) forgetPurge() { s.manifest.Purged = 0 }

// forgetDamaged makes the next snapshot use none of the damaged objects.
func (s *snapshotStore) forgetDamaged(damage []Damage) {
	s.unsettled = true
	s.files = slices.DeleteFunc(slices.Clone(s.files), func(f file) bool { return s.isDamaged(f, damage) })
	s.forgetListBase()
	clear(s.uploaded)
}

// checkOffset returns an error unless the changelog continues the manifest.
func (s *snapshotStore) checkOffset() error {
	if start, hw := s.o.Log.LogStart(), s.o.Log.HighWatermark(); s.manifest.Offset < start || s.manifest.Offset > hw {
		return fmt.Errorf("%w: snapshot %s is at offset %d, the changelog has %d to %d", logtablet.ErrDataLoss, s.o.ManifestKey, s.manifest.Offset, start, hw)
	}
	return nil
}

func (s *snapshotStore) countSnapshotBytes() {
	size := tableBytes(s.files)
	before := s.snapshotBytes.Swap(size)
	s.o.Env.snapshotBytes.Add(size - before)
	s.o.Env.fitBlockCache()
}

// snapshotObjects returns the keys of the snapshot's objects.
func (s *snapshotStore) snapshotObjects() map[string]bool {
	keys := map[string]bool{}
	for _, f := range slices.Concat(s.files, s.manifest.List.objects()) {
		if f.hasObject() {
			keys[s.o.objectKey(f)] = true
		}
	}
	return keys
}

// sweep deletes the objects that are not the snapshot's, except those of later leaders. A download may still need replaced ones.
func (s *snapshotStore) sweep(ctx context.Context) error {
	if s.swept || s.unsettled || s.local.isDownloading() {
		return nil
	}
	listed, newer := s.snapshotObjects(), s.o.Prefix+epochDir(s.o.Log.LeaderEpoch()+1)
	err := deleteObjects(ctx, s.o.Objects, s.o.Prefix, func(key string) bool { return listed[key] || key >= newer })
	s.swept = err == nil
	return err
}

// deleteReplaced is a sweep without a listing, for a store that had only the objects of the snapshot before. It changes their map.
func (s *snapshotStore) deleteReplaced(ctx context.Context, before map[string]bool) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	for key := range s.snapshotObjects() {
		delete(before, key)
	}
	err := s.o.Objects.Delete(ctx, slices.Sorted(maps.Keys(before))...)
	s.swept = err == nil
	return err
}
