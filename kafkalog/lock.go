package kafkalog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"sync"

	"github.com/tidemark-io/tidemark/vfs"
)

// A log holds the lock of logLockFile in its directory. The logs in an [EnvOptions].DataDir share that of dataDirLockFile instead.
// One behind a symbolic link holds its own, because the path of its target does not lead to the data directory.
// Each kind of owner takes its own lock first, and then tests the other kind's, so two never both succeed.
//
// The files are empty and are never removed: another process may have opened one already, and would lock a file without a name.
// Neither is called `.lock`, which programs and Apache Kafka lock themselves.
const (
	logLockFile     = "tidemark.lock"
	dataDirLockFile = "tidemark.partitions.lock"
)

// lockTests serialises the tests of locks, which hold a lock for a moment and would fail each other.
var lockTests sync.Mutex

// dirLocks is what an [Env] has locked.
type dirLocks struct {
	fs      vfs.FS
	dataDir string // clean, or empty

	mu     sync.Mutex
	held   map[string]io.Closer // by clean directory; nil for a log in dataDir
	shared io.Closer            // the lock of dataDir, from the first Open on
}

// inDataDir reports whether a log's directory is directly in [EnvOptions].DataDir.
func (k *dirLocks) inDataDir(dir string) bool {
	return k.dataDir != "" && path.Dir(path.Clean(dir)) == k.dataDir
}

// lock makes the Env the only owner of a log's directory, until unlock.
func (k *dirLocks) lock(dir string) error {
	dir = path.Clean(dir)
	target, err := vfs.LinkTarget(k.fs, dir)
	if err != nil {
		return lockError(dir, err)
	}
	isLinked := target != "" && k.inDataDir(dir)
	if err := k.take(dir, isLinked); err != nil {
		return lockError(dir, err)
	}
	if isLinked {
		return nil
	}
	other := path.Join(dir, "..", dataDirLockFile)
	if k.inDataDir(dir) {
		other = path.Join(dir, logLockFile)
	}
	if err := testLock(k.fs, other); err != nil {
		return errors.Join(lockError(dir, err), k.unlock(dir))
	}
	return nil
}

func (k *dirLocks) take(dir string, isLinked bool) (err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if _, open := k.held[dir]; open {
		return vfs.ErrLocked
	}
	var own io.Closer
	switch {
	case isLinked, !k.inDataDir(dir):
		own, err = k.fs.Lock(path.Join(dir, logLockFile))
	case k.shared == nil:
		k.shared, err = k.fs.Lock(path.Join(k.dataDir, dataDirLockFile))
		if vfs.IsNoSpace(err) {
			err = nil // nobody holds a file that cannot be created, and only open logs can free space; the next Open tries again
		}
	}
	if err == nil {
		k.held[dir] = own
	}
	return err
}

func (k *dirLocks) unlock(dir string) error {
	dir = path.Clean(dir)
	k.mu.Lock()
	defer k.mu.Unlock()
	own := k.held[dir]
	delete(k.held, dir)
	if own == nil {
		return nil
	}
	return own.Close()
}

// close releases the data directory.
func (k *dirLocks) close() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.shared != nil {
		_ = k.shared.Close() // nothing was written through it
		k.shared = nil
	}
}

// testLock fails if somebody holds the lock of a file. It creates no file.
func testLock(fsys vfs.FS, name string) error {
	if _, err := fsys.Stat(name); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	lockTests.Lock()
	defer lockTests.Unlock()
	lock, err := fsys.Lock(name)
	if err != nil {
		return err
	}
	return lock.Close()
}

func lockError(dir string, err error) error {
	if errors.Is(err, vfs.ErrLocked) {
		err = fmt.Errorf("the log is open already, in this process or in another: %w", err)
	}
	return &IOError{Op: "lock", Path: dir, Err: err}
}

// unlockDir lets others open the log's directory, once. The writer's lock is held.
func (l *Log) unlockDir() error {
	if l.mu.unlocked {
		return nil
	}
	l.mu.unlocked = true
	return l.env.locks.unlock(l.dir)
}
