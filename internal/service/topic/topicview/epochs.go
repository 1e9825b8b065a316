package topicview

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// EpochRaiser returns a function that gives a partition a new leader epoch with the same leader. The function does nothing if the
// partition has another leader, or is past the given epoch. A concurrent change can void it without an error, so the caller repeats it.
func (c *Catalog) EpochRaiser(log *meta.Log, node int32) func(ctx context.Context, topic string, index, epoch int32) error {
	return func(ctx context.Context, topic string, index, epoch int32) error {
		if err := log.CatchUp(ctx); err != nil {
			return err
		}
		view := log.View()
		t, exists := c.View(view).ByName(topic)
		if !exists || t.Partitions[index].Leader != node || t.Partitions[index].LeaderEpoch > epoch {
			return nil
		}
		var command meta.Command
		if t.Config.Storage.OnDisk() {
			stored, _ := view.TopicByID(t.ID)
			change := meta.PartitionChange{Partition: index, Assignment: stored.Assignment(index), NewEpoch: true}
			command = meta.ChangePartitions{ID: t.ID, Changes: []meta.PartitionChange{change}}
		} else {
			own, _ := view.Node(node)
			bucket := MapOf(view, t).Partition(index).Bucket
			command = meta.LeadBucket{Node: node, NodeEpoch: own.Epoch, Bucket: bucket, CoordinatorEpoch: view.Coordinator().Epoch}
		}
		_, err := log.Do(ctx, command)
		return err
	}
}
