package datadir

import (
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// isMoved reports whether a directory belongs to a partition whose move to object storage is complete.
func isMoved(view *meta.State, found FoundDir) bool {
	if _, moved := view.ObjectTopicTable(found.Topic); !moved {
		return false
	}
	topic, _ := view.TopicByID(found.Topic)
	return topic.Name == found.Name.Partition.Topic && found.Name.Partition.Index < topic.Partitions()
}

func (d *Dir) removeMoved(found FoundDir) error {
	to, err := d.Root.Retire(found.Name, logdir.Delete)
	if err != nil {
		return err
	}
	d.Found.Deleted = append(d.Found.Deleted, to)
	d.log.Info("a directory of a topic that has moved to object storage is removed", "from", found.Name, "to", to)
	return nil
}
