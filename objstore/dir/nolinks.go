package dir

import (
	"cmp"
	"errors"
	"io/fs"
	"path"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/vfs"
)

// lockedNames is a file system without hard links, such as exFAT. Its Link renames a file if the new name is free. Every process holds
// one lock while it renames, so no other can take the name between the test and the rename.
type lockedNames struct {
	vfs.FS
	lockFile string
	mu       sync.Mutex // spares this process from polling its own lock
}

// chooseNamer returns s.fs, unless it refuses a hard link.
func (s *Store) chooseNamer() namer {
	probe := path.Join(s.slot, "link")
	if vfs.IsLinkRefused(s.fs.Link(s.slot+lockSuffix, probe)) {
		return &lockedNames{FS: s.fs, lockFile: path.Join(s.root, putsDir, "names"+lockSuffix)}
	}
	_ = s.fs.Remove(probe) // or it goes with the slot
	return s.fs
}

// namer gives files their names.
type namer interface {
	Rename(from, to string) error
	Link(from, to string) error
}

func (n *lockedNames) Rename(from, to string) error {
	return n.locked(func() error { return n.FS.Rename(from, to) })
}

func (n *lockedNames) Link(from, to string) error {
	return n.locked(func() error {
		if _, err := n.Stat(to); !errors.Is(err, fs.ErrNotExist) {
			return cmp.Or(err, fs.ErrExist)
		}
		return n.FS.Rename(from, to)
	})
}

// locked waits about a second for the lock. Then the put fails as with any passing fault, and may be repeated.
func (n *lockedNames) locked(do func() error) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	lock, err := n.Lock(n.lockFile)
	for tries := 1; errors.Is(err, vfs.ErrLocked) && tries < 1000; tries++ {
		time.Sleep(time.Millisecond)
		lock, err = n.Lock(n.lockFile)
	}
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // nothing was written through it
	return do()
}
