package kvtablet

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	keptDir = "snapshots"
	// KeepTime is how long the local copy of a snapshot waits for its tablet to be opened again.
	KeepTime = 10 * time.Minute
)

// keptFiles is a directory for each tablet with hard links to the table files of its snapshot, which outlive the tablet and
// the process. They are never synced, and no record says what they are: a file's name has the random part of its object's
// key, and it is used only if the manifest lists that object, with the same size and checksum.
type keptFiles struct {
	fs  vfs.FS
	dir string

	mu     sync.Mutex
	unused map[string]*time.Timer // by name, the directories of tablets that are not open
}

// openKeptFiles removes everything else from the environment's directory.
func openKeptFiles(fs vfs.FS, root string) (*keptFiles, error) {
	k := &keptFiles{fs: fs, dir: fs.PathJoin(root, keptDir), unused: map[string]*time.Timer{}}
	if err := removeExcept(fs, root, map[string]bool{keptDir: true}); err != nil {
		return nil, err
	}
	if err := fs.MkdirAll(k.dir, 0o700); err != nil {
		return nil, err
	}
	names, err := fs.List(k.dir)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		k.release(name)
	}
	return k, nil
}

// removeExcept leaves a directory with no other entries than the given ones.
func removeExcept(fs vfs.FS, dir string, keep map[string]bool) error {
	if err := fs.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	names, err := fs.List(dir)
	for _, name := range names {
		if !keep[name] {
			err = errors.Join(err, fs.RemoveAll(fs.PathJoin(dir, name)))
		}
	}
	return err
}

// claim keeps a tablet's directory until release, and returns it.
func (k *keptFiles) claim(name string) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if timer := k.unused[name]; timer != nil {
		timer.Stop()
		delete(k.unused, name)
	}
	return k.fs.PathJoin(k.dir, name)
}

// release removes a tablet's directory after KeepTime, unless it is claimed again.
func (k *keptFiles) release(name string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	var timer *time.Timer
	timer = time.AfterFunc(KeepTime, func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		if k.unused[name] == timer {
			delete(k.unused, name)
			_ = k.fs.RemoveAll(k.fs.PathJoin(k.dir, name)) // the next start tries again
		}
	})
	k.unused[name] = timer
}

// close leaves the directories to the next start.
func (k *keptFiles) close() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, timer := range k.unused {
		timer.Stop()
	}
	clear(k.unused)
}

// HasLocalCopy reports whether the directory of an [Env] has files of the snapshot of the tablet with a name.
func HasLocalCopy(dir, name string) bool {
	names, _ := vfs.Default.List(vfs.Default.PathJoin(dir, keptDir, name)) // the directory may not exist
	return len(names) > 0
}

// Discard removes the local copy of a closed tablet's snapshot, which otherwise stays for [KeepTime].
func (t *Tablet) Discard() error {
	return t.o.Env.fs.RemoveAll(t.o.Env.kept.claim(t.o.Name))
}

func (f file) isTable() bool { return strings.HasSuffix(f.Name, ".sst") }

func (f file) keptName() string { return path.Base(f.Dir) + "-" + path.Base(f.Name) }

// keep links a table file in dir. Without the link, the next open only downloads more.
func (l *localFiles) keep(dir string, f file) {
	if fs := l.o.Env.fs; f.isTable() {
		_ = fs.Link(fs.PathJoin(dir, fs.PathBase(f.Name)), l.keptPath(f))
	}
}

// pruneKept removes the kept files that are not among those of the snapshot.
func (l *localFiles) pruneKept(files []file) error {
	listed := map[string]bool{}
	for _, f := range files {
		listed[f.keptName()] = true
	}
	return removeExcept(l.o.Env.fs, l.keptDir, listed)
}

func (l *localFiles) keptPath(f file) string { return l.o.Env.fs.PathJoin(l.keptDir, f.keptName()) }

// linkKept links a kept file of the right size into the database's directory, and reports whether it could.
func (l *localFiles) linkKept(f file) bool {
	fs := l.o.Env.fs
	info, err := fs.Stat(l.keptPath(f))
	if err != nil {
		return false
	}
	if info.Size() == f.Size && fs.Link(l.keptPath(f), l.localPath(f)) == nil {
		return true
	}
	_ = fs.Remove(l.keptPath(f)) // otherwise the next open downloads it again
	return false
}

var errStaleCopy = errors.New("the local copy or its object differs from the snapshot's list")

// verifyKept returns an errStaleCopy, and no longer keeps the file, unless a linked copy is intact. Its object must still exist, since
// later snapshots will refer to it. Other errors are the store's.
func (l *localFiles) verifyKept(ctx context.Context, f file) error {
	problem, err := verifyFile(ctx, VerifyOptions{Objects: l.o.Objects, Prefix: l.o.Prefix}, f)
	if err != nil {
		return err
	}
	if problem == "" && hasContent(l.o.Env.fs, l.localPath(f), f) {
		return nil
	}
	_ = l.o.Env.fs.Remove(l.keptPath(f)) // a snapshot may have pruned it
	return fmt.Errorf("%s: %w", l.o.objectKey(f), errStaleCopy)
}

func hasContent(fs vfs.FS, name string, f file) bool {
	if info, err := fs.Stat(name); err != nil || info.Size() != f.Size {
		return false
	}
	sum, err := checksumFrom(fs, name, 0)
	return err == nil && sum == f.CRC
}

// checksumFrom returns the CRC of a local file from an offset to its end.
func checksumFrom(fs vfs.FS, name string, offset int64) (uint32, error) {
	local, err := fs.Open(name)
	if err != nil {
		return 0, err
	}
	sum := crc32.New(castagnoli)
	_, err = io.Copy(sum, io.NewSectionReader(local, offset, math.MaxInt64-offset))
	return sum.Sum32(), errors.Join(err, local.Close())
}
