package kvtablet

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sync/errgroup"
)

// minBackgroundBytes is the size below which downloading a snapshot is about as fast as reading one row from it by range.
const minBackgroundBytes = 8 << 20

// localFiles is a tablet's two directories: that of its database, and that with the kept copies of its snapshot's files. It needs no lock,
// since its fields change only while the tablet is being opened.
type localFiles struct {
	o    *Options
	life *lifetime

	dir, keptDir string
	download     *download // nil if restore has waited for all files
}

// restore replaces the database's directory with the files of a snapshot. Those of a large one go on arriving after it has returned,
// unless verifyFirst is set.
func (l *localFiles) restore(ctx context.Context, files []file, verifyFirst bool) error {
	e := l.o.Env
	if err := errors.Join(e.fs.RemoveAll(l.dir), e.fs.MkdirAll(l.dir, 0o700), l.pruneKept(files)); err != nil {
		return err
	}
	isLarge := tableBytes(files) >= e.minBackgroundBytes
	inBackground := isLarge && !verifyFirst
	pending, err := l.createFiles(ctx, files, inBackground)
	if err != nil {
		return err
	}
	if inBackground {
		l.download = newDownload(l.life.ctx, l, pending)
		l.download.slowUntil = time.Now().Add(slowStartTime)
		return nil
	}
	d := newDownload(ctx, l, pending)
	defer d.close()
	if isLarge {
		return d.run(e.bulkReads)
	}
	return d.run(e.urgentReads)
}

// createFiles gives the directory all files of the snapshot, and returns those whose content is still missing or unverified.
func (l *localFiles) createFiles(ctx context.Context, files []file, verifyLater bool) ([]*pendingFile, error) {
	pending := make([]*pendingFile, len(files))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentChecks)
	for i, f := range files {
		group.Go(func() error {
			if !f.isTable() {
				return l.createFile(f, func(local vfs.File) error { return l.restoreSmallFile(ctx, f, local) })
			}
			isKept := l.linkKept(f)
			if isKept && verifyLater {
				pending[i] = newPendingFile(f, true)
				return nil
			}
			if isKept {
				if err := l.verifyKept(ctx, f); !errors.Is(err, errStaleCopy) {
					return err
				}
			}
			if !verifyLater {
				f.TailCRC = 0 // the checksum of the whole file decides
			}
			pending[i] = newPendingFile(f, false)
			return l.createFile(f, func(local vfs.File) error {
				_, err := local.WriteAt([]byte{0}, max(f.Size-1, 0)) // a sparse file of the size that Pebble expects
				return err
			})
		})
	}
	err := group.Wait()
	return slices.DeleteFunc(pending, func(f *pendingFile) bool { return f == nil }), err
}

func (l *localFiles) localPath(f file) string {
	fs := l.o.Env.fs
	return fs.PathJoin(l.dir, fs.PathBase(f.Name))
}

// createFile replaces a link of the same name, and leaves the file behind that unchanged.
func (l *localFiles) createFile(f file, fill func(vfs.File) error) error {
	local, err := l.o.Env.fs.Create(l.localPath(f), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return errors.Join(fill(local), local.Close())
}

func (l *localFiles) restoreSmallFile(ctx context.Context, f file, local vfs.File) error {
	if err := readObject(ctx, l.o.Objects, l.o.Prefix, f, local); err != nil {
		return err
	}
	l.o.Env.counters.RestoredBytes.Add(f.Size)
	return nil
}

// isDownloading reports whether a local file may still be incomplete or unverified.
func (l *localFiles) isDownloading() bool { return l.download != nil && !isClosed(l.download.done) }

// awaitDownload returns when all files of the restored snapshot are local and verified.
func (l *localFiles) awaitDownload(ctx context.Context) error {
	if !l.isDownloading() {
		return nil
	}
	return l.life.awaitOpen(ctx, l.download.done)
}

// downloadErr returns the tablet's error while files are arriving. A read ends with it, so that no answer depends on Pebble passing on
// the failure of every request.
func (l *localFiles) downloadErr() error {
	if !l.isDownloading() {
		return nil
	}
	return context.Cause(l.life.ctx)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
