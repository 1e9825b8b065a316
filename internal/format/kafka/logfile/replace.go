package logfile

import (
	"errors"
	"io"
	"path"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
	"github.com/tidemark-io/tidemark/vfs"
)

// Replace gives the file new content in one step: after a crash it has the old bytes or the new ones. On return the
// new ones are durable. A failure leaves the old file, and perhaps the temporary one beside it.
func Replace(fsys vfs.FS, name string, data []byte) error {
	if err := RenameOver(fsys, name, data); err != nil {
		return err
	}
	dir := path.Dir(name)
	if err := fsys.SyncDir(dir); err != nil {
		return &logerr.IOError{Op: logerr.OpSyncDir, Path: dir, Err: err}
	}
	return nil
}

// RenameOver is replaceFile after which a crash may still bring the old bytes back, until the directory is synced.
func RenameOver(fsys vfs.FS, name string, data []byte) error {
	temp := name + TempSuffix
	if err := WriteSynced(fsys, temp, data); err != nil {
		return err
	}
	if err := fsys.Rename(temp, name); err != nil {
		return &logerr.IOError{Op: opReplace, Path: name, Err: err}
	}
	return nil
}

// opReplace is the [IOError].Op of the step from which on the new content may be there, although it failed.
const opReplace = "rename to"

// MayHaveReplaced reports whether a replaceFile that failed with the error may have taken effect all the same.
func MayHaveReplaced(err error) bool {
	var at *logerr.IOError
	return errors.As(err, &at) && (at.Op == opReplace || at.Op == logerr.OpSyncDir)
}

// WriteSynced makes a file with the given bytes and syncs them, not its name.
func WriteSynced(fsys vfs.FS, name string, data []byte) (err error) {
	file, err := fsys.Open(name, vfs.CreateTruncate)
	if err != nil {
		return &logerr.IOError{Op: "create", Path: name, Err: err}
	}
	defer func() {
		if closeErr := file.Close(); closeErr != nil && err == nil {
			err = &logerr.IOError{Op: logerr.OpClose, Path: name, Err: closeErr}
		}
	}()
	if _, err := file.WriteAt(data, 0); err != nil {
		return &logerr.IOError{Op: "write", Path: name, Err: err}
	}
	if err := file.Sync(); err != nil {
		return &logerr.IOError{Op: logerr.OpSync, Path: name, Err: err}
	}
	return nil
}

// Read returns the whole file. The error matches [fs.ErrNotExist] when there is none.
func Read(fsys vfs.FS, name string) ([]byte, error) {
	file, err := fsys.Open(name, vfs.ReadOnly)
	if err != nil {
		return nil, &logerr.IOError{Op: "open", Path: name, Err: err}
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, &logerr.IOError{Op: "stat", Path: name, Err: err}
	}
	data := make([]byte, info.Size())
	n, err := file.ReadAt(data, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, &logerr.IOError{Op: "read", Path: name, Err: err}
	}
	return data[:n], nil
}
