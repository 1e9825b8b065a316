package kafkalog

import (
	"path"

	"github.com/tidemark-io/tidemark/vfs"
)

// LinkSegments makes a hard link to each file of records in dir, which must exist on the log's file system. It first aborts a
// compaction, or waits for one that is renaming those files. It syncs neither the files nor dir. Later appends and truncations
// also change the linked files. Errors are of class [ErrStorage], unless the log is closed or fenced.
func (l *Log) LinkSegments(dir string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.changeable(); err != nil {
		return err
	}
	if err := l.stopCompaction(); err != nil {
		return err
	}
	if err := l.mu.tail.queue.Drain(); err != nil {
		return err
	}
	entries, err := vfs.Entries(l.env.fs, l.dir)
	if err != nil {
		return &IOError{Op: "list", Path: l.dir, Err: err}
	}
	for _, entry := range entries {
		if path.Ext(entry.Name()) != ".log" {
			continue
		}
		file := path.Join(l.dir, entry.Name())
		if err := l.env.fs.Link(file, path.Join(dir, entry.Name())); err != nil {
			return &IOError{Op: "link", Path: file, Err: err}
		}
	}
	return nil
}
