package journal

import (
	"errors"

	"github.com/tidemark-io/tidemark/vfs"
)

// syncedFile is a file whose writes are durable when they return.
type syncedFile struct {
	file     vfs.File
	isDirect bool // a write needs no sync, and makes no copy in the page cache
}

// openSynced opens an existing file for direct, synced writes, unless its file system lacks them or has larger sectors than the
// journal. That is the same each time, so the two kinds of write never meet in one file.
func openSynced(fsys vfs.FS, name string) (*syncedFile, error) {
	if opener, ok := fsys.(vfs.SyncedOpener); ok {
		file, sector, err := opener.OpenSynced(name)
		if err == nil && sector <= sectorSize {
			return &syncedFile{file: file, isDirect: true}, nil
		}
		if err == nil {
			err = file.Close()
		}
		if err != nil && !errors.Is(err, errors.ErrUnsupported) {
			return nil, err
		}
	}
	file, err := fsys.Open(name, vfs.ReadWrite)
	if err != nil {
		return nil, err
	}
	return &syncedFile{file: file}, nil
}

// write takes whole sectors at the start of a [vfs.AlignedBuffer].
func (f *syncedFile) write(sectors []byte, position int64) error {
	if _, err := f.file.WriteAt(sectors, position); err != nil || f.isDirect {
		return err
	}
	return f.file.Sync()
}

func (f *syncedFile) close() error { return f.file.Close() }
