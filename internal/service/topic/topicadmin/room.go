package topicadmin

import (
	"fmt"
	"sync"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// partitionRoom counts the partitions being created, so that concurrent requests do not pass the limit together.
type partitionRoom struct {
	mu     sync.Mutex
	coming int
}

// admitPartitions reserves room for new partitions of a topic, or returns why there is none. The caller calls done when
// they are in the metadata log, or when it is known that they will not be. The server's own topics always have room: they
// are few, and groups cannot work without them.
func (a *Admin) admitPartitions(topic string, count int32) (done func(), err error) {
	if topicview.InternalTopic(topic) {
		return func() {}, nil
	}
	if err := a.partitions.CheckSpace(); err != nil {
		return nil, &partition.StorageError{
			Topic: topic, Doing: "create", Err: fmt.Errorf("%w: %w", partition.ErrLowDisk, err),
		}
	}
	limit := clusterLimit(a.meta.View(), a.config.MaxPartitions)
	if limit < 0 {
		return func() {}, nil
	}
	r := &a.room
	r.mu.Lock()
	defer r.mu.Unlock()
	have := limitedPartitions(a.meta.View()) + r.coming
	if have+int(count) > limit {
		a.env.Metrics.PartitionsRefused.Inc()
		err := fmt.Errorf("%w: it has %d, %d more were requested, and max-partitions is %d",
			backend.ErrTooManyPartitions, have, count, limit)
		a.env.Log.Warn("partitions are not created", "topic", topic, "reason", err)
		return nil, err
	}
	r.coming += int(count)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.coming -= int(count)
	}, nil
}

// limitedPartitions counts the partitions to which max-partitions applies. Those of a table's changelog topic hold nothing of
// their own and outlive the table's partitions, so they would use up any limit.
func limitedPartitions(view *meta.State) int {
	count := 0
	for topic := range view.Topics() {
		if storage, _ := topic.Config(topicconfig.StorageName); storage != string(topicconfig.StorageChangelog) {
			count += int(topic.Partitions())
		}
	}
	return count
}
