package logdir

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/tidemark-io/tidemark/internal/base/quarantine"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/vfs"
)

// isImmovable reports whether a rename failed because the directory is in a lower layer of an overlay, or is a mount point.
func isImmovable(err error) bool {
	return errors.Is(err, syscall.EXDEV) || errors.Is(err, syscall.EBUSY)
}

// removeInPlace durably removes a partition's directory that cannot be renamed first. A mount point stays, empty.
func (d *Dir) removeInPlace(dir string) error {
	isFileOrOfLog := func(e fs.DirEntry) bool { return !e.IsDir() || isOfLog(e) }
	if err := d.removeLog(dir, isFileOrOfLog); err != nil {
		return err
	}
	_ = d.fs.Remove(dir) // an empty directory is in nobody's way
	return d.fs.SyncDir(d.path)
}

// removeLinked removes the log that a symbolic link leads to, and then the link, which until then tells a start what is left to do.
// The link may be older than a restart, and its target may since have got a live partition. Then only the link goes.
func (d *Dir) removeLinked(link, target string) error {
	isReused, err := d.isLinkedAgain(target)
	if err != nil {
		return err
	}
	if !isReused {
		if err := d.removeLog(target, isOfLog); err != nil {
			return err
		}
	}
	if err := vfs.RemoveAll(d.fs, link); err != nil {
		return err
	}
	if err := d.fs.SyncDir(d.path); err != nil || isReused {
		return err
	}
	_ = d.fs.Remove(target) // it may be a mount point, or hold files of others
	return nil
}

// isLinkedAgain reports whether a partition that is not deleted is a link to target.
func (d *Dir) isLinkedAgain(target string) (bool, error) {
	entries, err := d.fs.List(d.path)
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		name, notPartition := ParseDirName(e.Name())
		if notPartition != nil || name.Role == Delete || e.Type()&fs.ModeSymlink == 0 {
			return false
		}
		other, _ := vfs.LinkTarget(d.fs, d.file(e.Name())) // a broken link leads elsewhere
		return other == target
	}), err
}

// isOfLog reports whether an entry of a partition's directory has a name that a log gives.
func isOfLog(e fs.DirEntry) bool {
	if e.IsDir() {
		return e.Name() == quarantine.Dir
	}
	_, hasOffset := logfile.ParseOffset(e.Name())
	prefixes := []string{"tidemark.", logfile.EpochFileName, logfile.LogStartFileName, metadataFile, quarantine.Prefix}
	return hasOffset || slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(e.Name(), prefix) })
}

// removeLog durably removes some entries of a partition's directory, which may be the root of a disk with others. The newest segment
// goes first, and partition.metadata last, so that an interrupted removal is still known by its id.
func (d *Dir) removeLog(dir string, isRemoved func(fs.DirEntry) bool) error {
	entries, err := d.fs.List(dir)
	if err != nil {
		return err
	}
	for _, e := range slices.Backward(entries) {
		if e.Name() == metadataFile || !isRemoved(e) {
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
