package kvtablet

import (
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// scratchFS holds files that are never read after a restart. It skips Pebble's syncs, and the lock and the directory
// handles that would cost each bucket seven file descriptors.
type scratchFS struct{ vfs.FS }

func (fs scratchFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

// OpenDir returns a handle that is only synced and closed.
func (scratchFS) OpenDir(string) (vfs.File, error) { return vfs.NewMem().OpenDir("") }

func (scratchFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error                { return nil }
func (unsyncedFile) SyncData() error            { return nil }
func (unsyncedFile) SyncTo(int64) (bool, error) { return true, nil }
