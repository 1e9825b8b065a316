package datadir

import (
	"errors"
	"fmt"
	"strings"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/vfs"
)

// The path of a partition may lead to the directory of another, as it does where names ignore case. So nothing is moved or removed by
// its path alone: a directory must have the topic's id, or, where it has no id of use, exactly the partition's name.

// CaseCollisionError says that two topics or partitions would have one directory.
type CaseCollisionError struct{ Name, Other string }

func (e *CaseCollisionError) Error() string {
	return fmt.Sprintf("%s differs from %s only in case, which the file system of the data directory ignores", e.Name, e.Other)
}

// checkSpelling fails with a [*CaseCollisionError] if a partition's path leads to a directory of another name.
func (d *Dir) checkSpelling(p logdir.Partition) error {
	entries, err := d.FS.List(d.Path)
	if err != nil {
		return err
	}
	name := p.String()
	var collision error
	for _, e := range entries {
		if e.Name() == name {
			return nil
		}
		if strings.EqualFold(e.Name(), name) && d.Root.IgnoresCase() {
			collision = &CaseCollisionError{Name: name, Other: e.Name()}
		}
	}
	return collision
}

// Retire renames the directory of a topic's partition for the Delete or the Stray role. A broken link always becomes a stray, because
// nothing is known of its target. The directory of another topic is left alone, and the error then satisfies [IsForeign].
func (d *Dir) Retire(p logdir.Partition, id meta.TopicID, role logdir.Role) (logdir.DirName, error) {
	_, err := d.CheckPartition(p.Topic, p.Index, id)
	if wrong, isWrong := errors.AsType[*WrongDirectoryError](err); isWrong && wrong.Err != nil {
		if errors.Is(wrong.Err, vfs.ErrBrokenLink) {
			role = logdir.Stray
		}
		err = d.checkSpelling(p)
	}
	if err != nil {
		return logdir.DirName{}, err
	}
	return d.Root.Retire(logdir.DirName{Partition: p}, role)
}

// IsForeign reports whether an error of [Dir.Retire] says that the directory is another topic's.
func IsForeign(err error) bool {
	_, isWrong := errors.AsType[*WrongDirectoryError](err)
	_, collides := errors.AsType[*CaseCollisionError](err)
	return isWrong || collides
}

// SetOccupantAside frees the place of a partition that does not exist yet, by making the directory there a stray.
func (d *Dir) SetOccupantAside(p logdir.Partition) (logdir.DirName, error) {
	if err := d.checkSpelling(p); err != nil {
		return logdir.DirName{}, err
	}
	return d.Root.Retire(logdir.DirName{Partition: p}, logdir.Stray)
}
