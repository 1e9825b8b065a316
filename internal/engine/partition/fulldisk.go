package partition

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
)

// IsFullDisk reports whether a log has failed with err only because the disk was full, as in the middle of a truncation. Its files
// then have every record that it had to keep, so it can be opened again by the same process.
//
// A failed sync never counts: the kernel may have dropped records that only a replay of the journal restores.
func IsFullDisk(err error) bool { return vfs.IsNoSpace(err) && !hasFailedSync(err) }

func hasFailedSync(err error) bool {
	switch e := err.(type) {
	case *kafkalog.IOError:
		return e.Op == logerr.OpSync || e.Op == logerr.OpSyncDir || e.Op == logerr.OpClose || hasFailedSync(e.Err)
	case interface{ Unwrap() []error }:
		return slices.ContainsFunc(e.Unwrap(), hasFailedSync)
	case interface{ Unwrap() error }:
		return hasFailedSync(e.Unwrap())
	}
	return false
}

// FailedOnFullDisk reports whether the log is on disk, and refuses appends for a reason that [IsFullDisk] accepts.
func (l *Log) FailedOnFullDisk() bool { return l.OnDisk() && l.disk.failedOnFullDisk() }

func (l *diskLog) failedOnFullDisk() bool {
	return IsFullDisk(errors.Join(l.syncer.failure(), l.store.Failed()))
}

// CloseToReopen closes a log for which [Log.FailedOnFullDisk] holds. When it returns nil, no record depends on the journal, so the
// directory may be opened as after an unclean stop, without a replay. The error matches [ErrStorage].
func (l *Log) CloseToReopen() error {
	_ = l.Close() // it repeats the failure
	if !l.FailedOnFullDisk() {
		return l.storageError("sync", l.disk.store.Failed(), true)
	}
	return l.disk.syncRecordFiles()
}

// syncRecordFiles makes the records of a log durable that no longer syncs itself. That needs no free space. The log may have been
// opened again or deleted meanwhile, so files may disappear.
func (l *diskLog) syncRecordFiles() error {
	disk := l.flusher.journal.options.FS
	if disk == nil { // without a journal, acknowledged records are synced already
		return nil
	}
	if err := l.store.WriteQueued(); err != nil {
		return l.front.storageError("sync", err, true)
	}
	entries, err := vfs.Entries(disk, l.front.Dir())
	for _, entry := range entries {
		if err == nil && logfile.IsLogName(entry.Name()) {
			err = syncIfExists(disk, path.Join(l.front.Dir(), entry.Name()))
		}
	}
	if err == nil {
		err = disk.SyncDir(l.front.Dir())
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return l.front.storageError("sync", err, true)
	}
	return nil
}

func syncIfExists(disk vfs.FS, name string) error {
	file, err := disk.Open(name, vfs.ReadWrite)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

// maintainFiles is [kafkalog.Log.Maintain], which stops at a checkpoint or snapshot that finds the disk full. The files of removed
// segments depend on neither, since a start would delete them too, and may be all that can free the space.
func (l *diskLog) maintainFiles(now time.Time) error {
	err := l.store.Maintain(now)
	files := l.files()
	if files == nil || !vfs.IsNoSpace(err) || files.Failed() != nil {
		return err
	}
	due := files.TakeDueDeletions(now)
	err = errors.Join(err, due.Delete())
	files.RestoreDeletions(due, now)
	return err
}
