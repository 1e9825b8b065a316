package logdir

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"syscall"

	"github.com/tidemark-io/tidemark/internal/base/quarantine"
	"github.com/tidemark-io/tidemark/vfs"
)

// isImmovable reports whether a rename failed because the directory is in a lower layer of an overlay, or is a mount point.
func isImmovable(err error) bool {
	return errors.Is(err, syscall.EXDEV) || errors.Is(err, syscall.EBUSY)
}

// removeInPlace durably removes a partition's directory that cannot be renamed first. A mount point stays, empty.
func (d *Dir) removeInPlace(dir string) error {
	if err := d.removeLog(dir); err != nil {
		return err
	}
	_ = d.fs.Remove(dir) // an empty directory is in nobody's way
	return d.fs.SyncDir(d.path)
}

// removeLinked removes the log that a symbolic link leads to, and then the link, which until then tells a start what is left to do.
func (d *Dir) removeLinked(link, target string) error {
	if err := d.removeLog(target); err != nil {
		return err
	}
	if err := vfs.RemoveAll(d.fs, link); err != nil {
		return err
	}
	if err := d.fs.SyncDir(d.path); err != nil {
		return err
	}
	_ = d.fs.Remove(target) // it may be a mount point, or hold directories of others
	return nil
}

// removeLog durably removes the files and the quarantine of a partition's directory. Other directories in it stay, since it may be the
// root of a disk. The newest segment goes first, and partition.metadata last, so that an interrupted removal is still known by its id.
func (d *Dir) removeLog(dir string) error {
	entries, err := d.fs.List(dir)
	if err != nil {
		return err
	}
	for _, e := range slices.Backward(entries) {
		if e.Name() == metadataFile || (e.IsDir() && e.Name() != quarantine.Dir) {
			continue
		}
		if err := vfs.RemoveAll(d.fs, path.Join(dir, e.Name())); err != nil {
			return err
		}
	}
	if err := d.fs.SyncDir(dir); err != nil {
		return err
	}
	if err := d.fs.Remove(path.Join(dir, metadataFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return d.fs.SyncDir(dir)
}
