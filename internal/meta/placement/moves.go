package placement

import (
	"iter"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/movestate"
)

// MovingBuckets gives the buckets of a topic that is being moved to the leaders of its partitions, which fill them from their disks.
func MovingBuckets(view *meta.State) (commands []meta.Command) {
	for topic := range movestate.Topics(view) {
		table, exists := view.Table(meta.TopicTableName(topic.ID))
		if !exists {
			continue
		}
		for i, a := range topic.Assignments() {
			id := meta.BucketID{Table: table.ID, Partition: meta.NoPartition, Bucket: i}
			bucket, exists := view.Bucket(id)
			leader := view.Leader(a)
			if !exists || bucket.Node == leader || !active(view, leader) {
				continue
			}
			commands = append(commands, leadBucket(view, id, leader))
		}
	}
	return commands
}

// freeBuckets is [AllBuckets] without the assigned ones and those that [MovingBuckets] places.
func freeBuckets(view *meta.State, assigned map[meta.BucketID]bool) iter.Seq2[meta.BucketID, meta.Bucket] {
	moving := map[meta.TableID]bool{}
	for topic := range movestate.Topics(view) {
		if table, exists := view.Table(meta.TopicTableName(topic.ID)); exists {
			moving[table.ID] = true
		}
	}
	return func(yield func(meta.BucketID, meta.Bucket) bool) {
		for id, b := range AllBuckets(view) {
			if !moving[id.Table] && !assigned[id] && !yield(id, b) {
				return
			}
		}
	}
}
