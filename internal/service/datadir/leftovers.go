package datadir

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/base/quarantine"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/vfs"
)

// firstSegment is the file of records of a log that begins at 0.
const firstSegment = "00000000000000000000.log"

// besideRecords are the suffixes of files that a log keeps beside its records, and can do without.
var besideRecords = []string{
	".index", ".timeindex", ".txnindex", ".snapshot", vfs.TempSuffix, "leader-epoch-checkpoint", "partition.metadata",
	"tidemark.synced.deleted", "tidemark.lock",
}

// holdsNothing reports whether a directory belongs to a log that never held a record: it has no file but those of a new
// log, and its first segment is empty. An unknown file counts as data.
func (d *Dir) holdsNothing(dir string) (bool, error) {
	entries, err := vfs.Entries(d.FS, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	for _, e := range entries {
		switch {
		case !e.Type().IsRegular():
			return false, nil
		case e.Name() == firstSegment:
			info, err := d.FS.Stat(path.Join(dir, e.Name()))
			if err != nil || info.Size() > 0 {
				return false, err
			}
		case !isBesideRecords(e.Name()):
			return false, nil
		}
	}
	return true, nil
}

func isBesideRecords(name string) bool {
	for _, end := range besideRecords {
		if strings.HasSuffix(name, end) {
			return true
		}
	}
	return false
}

// isForeignDir reports whether a directory only has a name like a partition's, as a desktop's .Trash-1000 has: there is no file of a
// log in it.
func (d *Dir) isForeignDir(found FoundDir) bool {
	if !errors.Is(found.Err, fs.ErrNotExist) {
		return false
	}
	entries, err := vfs.Entries(d.FS, path.Join(d.Path, found.Name.String()))
	if err != nil || len(entries) == 0 {
		return err == nil && found.Name.Partition.Topic == ".Trash"
	}
	return !slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return e.Name() == quarantine.Dir || strings.HasSuffix(e.Name(), ".log") || isBesideRecords(e.Name())
	})
}

// putAway moves a partition's directory out of its place: one without data is marked for deletion, any other is moved
// aside.
func (d *Dir) putAway(name logdir.DirName) (logdir.DirName, error) {
	role := logdir.Stray
	dir := path.Join(d.Path, name.String())
	if target, err := vfs.LinkTarget(d.FS, dir); err != nil || target != "" {
		return d.Root.Retire(name, role) // the target may be in use under another name
	}
	nothing, err := d.holdsNothing(dir)
	if err != nil {
		return logdir.DirName{}, err
	}
	if nothing {
		role = logdir.Delete
	}
	return d.Root.Retire(name, role)
}

// Unmake removes the directory of a partition whose creation failed, whether it was made in whole or in part: one with
// the topic's id, or one without data. It is renamed first, in one step.
func (d *Dir) Unmake(p logdir.Partition, id meta.TopicID) error {
	_, err := d.CheckPartition(p.Topic, p.Index, id)
	var wrong *WrongDirectoryError
	if errors.As(err, &wrong) {
		if nothing, err := d.holdsNothing(d.Root.PartitionPath(p)); err != nil || !nothing {
			return err
		}
		if err := d.checkSpelling(p); IsForeign(err) {
			return nil
		} else if err != nil {
			return err
		}
	} else if err != nil {
		return err
	}
	to, err := d.Root.Retire(logdir.DirName{Partition: p}, logdir.Delete)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil: // such as a directory without room for another name
		return errors.Join(vfs.RemoveAll(d.FS, d.Root.PartitionPath(p)), d.Root.SyncNames())
	}
	return d.Root.RemoveRetired(to)
}
