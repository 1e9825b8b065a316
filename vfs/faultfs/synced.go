package faultfs

import (
	"errors"
	"io/fs"
	"syscall"

	"github.com/tidemark-io/tidemark/vfs"
)

// syncedSector is the sector size of [FS.OpenSynced].
const syncedSector = 512

// OpenSynced implements [vfs.SyncedOpener] if the wrapped file system does. Each write is an [OpWriteAt] and then an [OpSync] of
// the file. So a test can fail either step, or cut the power between them, when only a part of the write has reached the disk.
func (f *FS) OpenSynced(name string) (vfs.File, int, error) {
	if _, ok := f.base.(vfs.SyncedOpener); !ok {
		return nil, 0, &fs.PathError{Op: "open for direct I/O", Path: name, Err: errors.ErrUnsupported}
	}
	opened, err := f.Open(name, vfs.ReadWrite)
	if err != nil {
		return nil, 0, err
	}
	return syncedFile{File: opened, name: name}, syncedSector, nil
}

type syncedFile struct {
	vfs.File
	name string
}

func (f syncedFile) WriteAt(p []byte, off int64) (int, error) {
	if !vfs.IsAligned(p, off, syncedSector) {
		return 0, &fs.PathError{Op: "write", Path: f.name, Err: syscall.EINVAL}
	}
	n, err := f.File.WriteAt(p, off)
	if err != nil {
		return n, err
	}
	return n, f.Sync()
}
