package datadir

import (
	"errors"
	"fmt"
	"path"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
)

// copyBytes is about how much of a log is copied at once.
const copyBytes = 1 << 20

// KeepRecords durably copies a log's records from an offset on to a new stray directory, and returns its name. The directory
// has no topic id, so no start takes it for the partition.
func (d *Dir) KeepRecords(p logdir.Partition, log *kafkalog.Log, from int64) (logdir.DirName, error) {
	return d.makeStray(p, func(dir string) error { return d.copyRecords(dir, log, from) })
}

// KeepLog is [Dir.KeepRecords] for a whole log that is about to be reset. It links the files, so it needs no free space and keeps
// corrupt batches too. Where no link can be made, it copies. The log must not be written to or truncated before its reset.
func (d *Dir) KeepLog(p logdir.Partition, log *kafkalog.Log) (logdir.DirName, error) {
	return d.makeStray(p, func(dir string) error {
		if _, err := log.SyncTo(); err != nil {
			return err
		}
		err := log.LinkSegments(dir)
		if vfs.IsLinkRefused(err) {
			return d.copyRecords(dir, log, log.LogStart())
		}
		return err
	})
}

func (d *Dir) makeStray(p logdir.Partition, fill func(dir string) error) (logdir.DirName, error) {
	name := logdir.DirName{Role: logdir.Stray, Partition: p, ID: logdir.NewUUID().Hex()}
	dir := path.Join(d.Path, name.String())
	if err := d.FS.MkdirAll(dir); err != nil {
		return name, err
	}
	err := fill(dir)
	if err == nil {
		err = errors.Join(d.FS.SyncDir(dir), d.FS.SyncDir(d.Path))
	}
	if err != nil {
		return name, errors.Join(err, vfs.RemoveAll(d.FS, dir))
	}
	return name, nil
}

func (d *Dir) copyRecords(dir string, log *kafkalog.Log, from int64) (err error) {
	file, err := d.FS.Open(path.Join(dir, fmt.Sprintf("%020d.log", from)), vfs.CreateNew)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	for written := int64(0); ; {
		read, err := log.Read(from, copyBytes)
		if err != nil {
			return err
		}
		if len(read.Batches) == 0 {
			return file.Sync()
		}
		for _, b := range read.Batches {
			if _, err := file.WriteAt(b, written); err != nil {
				return err
			}
			written += int64(len(b))
			from = b.LastOffset() + 1
		}
	}
}
