package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// WrongDirectoryError says that the directory in a partition's place belongs to something else. It is left alone.
type WrongDirectoryError struct {
	Dir    string
	Reason string
	Err    error // of reading its topic id, or nil
}

func (e *WrongDirectoryError) Error() string {
	if e.Err != nil {
		return fmt.Sprintf("%s: %s: %v", e.Dir, e.Reason, e.Err)
	}
	return fmt.Sprintf("%s: %s", e.Dir, e.Reason)
}

// Unwrap returns the error of reading the topic id.
func (e *WrongDirectoryError) Unwrap() error { return e.Err }

// PartitionPath returns the directory of a partition.
func (d *Dir) PartitionPath(topic string, index int32) string {
	return d.Root.PartitionPath(logdir.Partition{Topic: topic, Index: index})
}

// CheckPartition makes sure that the directory in a partition's place is the topic's. missing says that there is none, or
// an empty one.
func (d *Dir) CheckPartition(topic string, index int32, id meta.TopicID) (missing bool, err error) {
	dir := d.PartitionPath(topic, index)
	m, err := logdir.ReadMetadata(d.FS, dir)
	switch {
	case err == nil && meta.TopicID(m.TopicID) == id:
		return false, nil
	case err == nil:
		return false, &WrongDirectoryError{Dir: dir, Reason: fmt.Sprintf("it belongs to topic id %s, not %s", m.TopicID, id)}
	case !errors.Is(err, fs.ErrNotExist):
		return false, &WrongDirectoryError{Dir: dir, Reason: "it does not say whose it is", Err: err}
	}
	empty, listErr := d.isEmpty(dir)
	if listErr != nil {
		return false, listErr
	}
	if !empty {
		return false, &WrongDirectoryError{Dir: dir, Reason: "it does not say whose it is", Err: err}
	}
	return true, nil
}

// MakePartition creates the directory of a partition, durably, and returns its path.
func (d *Dir) MakePartition(topic string, index int32, id meta.TopicID) (dir string, err error) {
	err = d.Root.Create(1, func(c *logdir.Creation) error {
		dir, err = d.PreparePartition(c, topic, index, id)
		return err
	})
	return dir, err
}

// PreparePartition creates the directory of a partition, which may not survive a crash until the creation is done, and
// returns its path. Another directory in its place is moved aside first, or removed if it has no data: a topic is only
// created when no other has its name, so that directory belongs to none. If its name differs in case it may well belong to one, and
// the error is a [*CaseCollisionError].
func (d *Dir) PreparePartition(c *logdir.Creation, topic string, index int32, id meta.TopicID) (string, error) {
	p := logdir.Partition{Topic: topic, Index: index}
	if err := d.renumberKeptJournal(p); err != nil {
		return "", err
	}
	if err := d.stranded[closedKey{id, index}]; err != nil {
		return "", err
	}
	_, err := d.CheckPartition(topic, index, id)
	var wrong *WrongDirectoryError
	switch {
	case errors.As(err, &wrong):
		if err := d.checkSpelling(p); err != nil {
			return "", err
		}
		to, err := d.putAway(logdir.DirName{Partition: p})
		if err != nil {
			return "", err
		}
		if to.Role == logdir.Delete { // left by a failed creation
			if err := d.Root.RemoveRetired(to); err != nil {
				return "", err
			}
			break
		}
		d.log.Warn("a directory in the way of a new partition was moved aside", "from", p, "to", to, "reason", wrong)
	case err != nil:
		return "", err
	}
	return c.Partition(p, logdir.UUID(id))
}

// RetireLog closes a log for good and renames its directory for removal.
func (d *Dir) RetireLog(l *partition.Log) (logdir.DirName, error) {
	return d.retireLog(l, logdir.Delete)
}

// SetLogAside closes a log for good and renames its directory to a stray one.
func (d *Dir) SetLogAside(l *partition.Log) (logdir.DirName, error) {
	return d.retireLog(l, logdir.Stray)
}

func (d *Dir) retireLog(l *partition.Log, role logdir.Role) (name logdir.DirName, err error) {
	err = l.Remove(func() (string, error) {
		var err error
		name, err = d.Retire(logdir.Partition{Topic: l.Topic(), Index: l.Index()}, l.TopicID(), role)
		return path.Join(d.Path, name.String()), err
	})
	return name, err
}
