package kvtablet

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sync/errgroup"
)

// minBackgroundBytes is the size below which downloading a snapshot is about as fast as reading one row from it by range.
const minBackgroundBytes = 8 << 20

// restore replaces the local directory with the manifest's files. Those of a large snapshot go on arriving after it has returned.
func (t *Tablet) restore(ctx context.Context) (err error) {
	t.files, t.listBase, err = readList(ctx, t.o.Objects, t.o.Prefix, t.manifest)
	if err != nil {
		return err
	}
	e := t.o.Env
	if err := errors.Join(e.fs.RemoveAll(t.dir), e.fs.MkdirAll(t.dir, 0o700), t.pruneKept()); err != nil {
		return err
	}
	isLarge := tableBytes(t.files) >= e.minBackgroundBytes
	inBackground := isLarge && !t.mustVerifyFirst()
	pending, err := t.createFiles(ctx, inBackground)
	if err != nil {
		return err
	}
	if inBackground {
		t.download = newDownload(t.life, t, pending)
		t.download.slowUntil = time.Now().Add(slowStartTime)
		return nil
	}
	d := newDownload(ctx, t, pending)
	defer d.close()
	if isLarge {
		return d.run(e.bulkReads)
	}
	return d.run(e.urgentReads)
}

// mustVerifyFirst is true for a read-only tablet, because nothing keeps the next leader from deleting the snapshot's objects.
func (t *Tablet) mustVerifyFirst() bool {
	_, isSuspect := t.o.Env.suspects.Load(t.o.Name)
	return isSuspect || t.o.VerifyFirst || t.o.ReadOnly || t.o.Fallback != nil || t.checkOffset() != nil
}

// noteSuspect makes the next open verify all files first, if they or the disk have failed this tablet. Only an open can rebuild the
// rows from the changelog, or keep the bucket offline.
func (t *Tablet) noteSuspect() {
	cause := context.Cause(t.life)
	if !errors.Is(cause, errUnusableFile) && !pebble.IsCorruptionError(cause) {
		return
	}
	stored, _, err := t.storedManifest()
	if err == nil && stored.LeaderEpoch == t.o.Log.LeaderEpoch() { // a later leader may have deleted the files
		t.o.Env.suspects.Store(t.o.Name, true)
	}
}

// createFiles gives the directory all files of the snapshot, and returns those whose content is still missing or unverified.
func (t *Tablet) createFiles(ctx context.Context, verifyLater bool) ([]*pendingFile, error) {
	pending := make([]*pendingFile, len(t.files))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentChecks)
	for i, f := range t.files {
		group.Go(func() error {
			if !f.isTable() {
				return t.createFile(f, func(local vfs.File) error { return t.restoreSmallFile(ctx, f, local) })
			}
			isKept := t.linkKept(f)
			if isKept && verifyLater {
				pending[i] = newPendingFile(f, true)
				return nil
			}
			if isKept {
				if err := t.verifyKept(ctx, f); !errors.Is(err, errStaleCopy) {
					return err
				}
			}
			if !verifyLater {
				f.TailCRC = 0 // the checksum of the whole file decides
			}
			pending[i] = newPendingFile(f, false)
			return t.createFile(f, func(local vfs.File) error {
				_, err := local.WriteAt([]byte{0}, max(f.Size-1, 0)) // a sparse file of the size that Pebble expects
				return err
			})
		})
	}
	err := group.Wait()
	return slices.DeleteFunc(pending, func(f *pendingFile) bool { return f == nil }), err
}

func (t *Tablet) localPath(f file) string {
	fs := t.o.Env.fs
	return fs.PathJoin(t.dir, fs.PathBase(f.Name))
}

// createFile replaces a link of the same name, and leaves the file behind that unchanged.
func (t *Tablet) createFile(f file, fill func(vfs.File) error) error {
	local, err := t.o.Env.fs.Create(t.localPath(f), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return errors.Join(fill(local), local.Close())
}

func (t *Tablet) restoreSmallFile(ctx context.Context, f file, local vfs.File) error {
	if err := readObject(ctx, t.o.Objects, t.o.Prefix, f, local); err != nil {
		return err
	}
	t.o.Env.counters.RestoredBytes.Add(f.Size)
	return nil
}

// isDownloading reports whether a local file may still be incomplete or unverified.
func (t *Tablet) isDownloading() bool { return t.download != nil && !isClosed(t.download.done) }

// awaitDownload returns when all files of the restored snapshot are local and verified.
func (t *Tablet) awaitDownload(ctx context.Context) error {
	if !t.isDownloading() {
		return nil
	}
	return t.awaitOpen(ctx, t.download.done)
}

// downloadErr returns the tablet's error while files are arriving. A read ends with it, so that no answer depends on Pebble passing on
// the failure of every request.
func (t *Tablet) downloadErr() error {
	if !t.isDownloading() {
		return nil
	}
	return context.Cause(t.life)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
