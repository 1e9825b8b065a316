package datadir

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/engine/partition/journal"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// JournaledDirs returns a function that finds the directory of a partition. The journal is deleted once it was replayed,
// so directories that are not served now but may be later are found too: those that were moved aside, and those in a
// partition's place that do not say which topic they belong to.
func (d *Dir) JournaledDirs(view *meta.State) func(topic [16]byte, index int32) (dir string, ok bool) {
	type key struct {
		topic [16]byte
		index int32
	}
	dirs := make(map[key]string, len(d.Found.Partitions))
	for _, found := range slices.Concat(d.Found.Partitions, d.Found.Strays) {
		k := key{found.Topic, found.Name.Partition.Index}
		if _, taken := dirs[k]; found.Err == nil && !taken {
			dirs[k] = path.Join(d.Path, found.Name.String())
		}
	}
	for _, found := range d.Found.Partitions {
		p := found.Name.Partition
		topic, known := view.Topic(p.Topic)
		if found.Err == nil || !known {
			continue
		}
		if k := (key{topic.ID, p.Index}); dirs[k] == "" {
			dirs[k] = path.Join(d.Path, found.Name.String())
		}
	}
	return func(topic [16]byte, index int32) (string, bool) {
		dir, ok := dirs[key{topic, index}]
		return dir, ok
	}
}

// IsStillOf reports whether a directory may belong to a partition of a topic: it exists, and names no other topic.
func (d *Dir) IsStillOf(dir string, topic meta.TopicID) bool {
	m, err := logdir.ReadMetadata(d.FS, dir)
	if errors.Is(err, fs.ErrNotExist) {
		_, err = d.FS.Stat(dir)
		return err == nil
	}
	return err != nil || meta.TopicID(m.TopicID) == topic
}

// renumberKeptJournal frees the name of a partition if a kept journal has it, by giving that a number no partition can have.
func (d *Dir) renumberKeptJournal(p logdir.Partition) error {
	if !strings.EqualFold(p.Topic, journal.FileName+".left") {
		return nil
	}
	from := d.Root.PartitionPath(p)
	if info, err := d.FS.Stat(from); err != nil || info.IsDir() {
		return nil
	}
	for {
		p.Index += meta.MaxPartitions
		if taken, err := d.Exists(d.Root.PartitionPath(p)); err != nil {
			return err
		} else if !taken {
			return d.FS.Rename(from, d.Root.PartitionPath(p))
		}
	}
}
