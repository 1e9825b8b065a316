package topicview

import (
	"maps"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/changelogmap"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// TablePrefix and the topic's id in hexadecimal name the table that holds an object topic.
const TablePrefix = "kafka."

// TableName is the name of an object topic's table.
func TableName(id meta.TopicID) string { return meta.TopicTableName(id) }

// TableOf returns the table whose buckets are the topic's partitions, or nil.
func TableOf(s *meta.State, t *backend.Topic) *meta.Table { return MapOf(s, t).Table }

// MapOf relates the topic's partitions to the buckets of [TableOf].
func MapOf(s *meta.State, t *backend.Topic) (m changelogmap.Map) {
	switch t.Config.Storage {
	case topicconfig.StorageObject:
		m.Table, _ = s.Table(TableName(t.ID))
	case topicconfig.StorageChangelog:
		m = changelogmap.OfTopic(s, t.Name, t.ID)
	}
	return m
}

// bucketSource is what the leaders of a topic on tablets follow from. It is zero for a disk topic.
type bucketSource struct {
	table       *meta.Table
	coordinator meta.Coordinator
}

func bucketSourceOf(s *meta.State, t *backend.Topic) bucketSource {
	if t.Config.Storage.OnDisk() {
		return bucketSource{}
	}
	return bucketSource{TableOf(s, t), s.Coordinator()}
}

// vacantEpoch is added to the leader epoch of a dropped bucket, since clients ignore an epoch that went back.
const vacantEpoch = 1 << 30

// leadByBuckets makes the leader of each bucket the leader and first replica of its partition. Kafka cannot remove a partition, so the
// coordinator serves an empty one where a table has dropped its own, or has fewer than the one that it has replaced.
func leadByBuckets(s *meta.State, self int32, t *backend.Topic) {
	m, c := MapOf(s, t), s.Coordinator()
	for i := range t.Partitions {
		p := backend.Partition{Leader: -1}
		if m.Table != nil {
			shown := m.Partition(int32(i))
			switch b, exists := s.Bucket(shown.Bucket); {
			case exists && !s.Clustered() && s.OpensOnDemand(m.Table.ID): // it is assigned only when it opens
				p.Leader, p.LeaderEpoch = self, m.Epoch+int32(max(b.LeaderEpoch, 0))
			case exists:
				p.Leader, p.LeaderEpoch = b.Node, m.Epoch+int32(max(b.LeaderEpoch, 0))
			case c.Epoch > 0 && shown.Dropped:
				p.Leader, p.LeaderEpoch = c.Node, vacantEpoch+int32(c.Epoch)
			case c.Epoch > 0 && m.Epoch > 0: // below the epochs of a bucket that may come
				p.Leader, p.LeaderEpoch = c.Node, m.Epoch-1
			}
		}
		if p.Leader >= 0 {
			p.Replicas = []int32{p.Leader}
			p.InSync = p.Replicas
		}
		t.Partitions[i] = p
	}
}

// PinStorage returns the overrides with which to create a topic. A default of tidemark.storage becomes the topic's own
// setting, because it cannot change later. Topics that object storage cannot serve, such as tiered ones, stay on disk.
func (c *Catalog) PinStorage(name string, overrides map[string]string) map[string]string {
	pinned := map[string]string{}
	maps.Copy(pinned, overrides)
	if _, own := overrides[topicconfig.StorageName]; own {
		config, err := c.Resolve(name, overrides)
		if err != nil {
			return overrides
		}
		pinned[topicconfig.StorageName] = string(config.Storage) // without surrounding spaces
		inherited, _ := c.defaults(c.NodeConfigs(), name)        // Resolve has reported a conflict
		_, ownPolicy := overrides["cleanup.policy"]
		if config.Storage == topicconfig.StorageObject && inherited.CleanupPolicy.Compacts() &&
			!ownPolicy && config.DeliveryMode != topicconfig.DeliveryScheduled {
			pinned["cleanup.policy"] = inherited.Value("cleanup.policy")
		}
		return pinned
	}
	config, err := c.defaults(c.NodeConfigs(), name)
	if InternalTopic(name) {
		config.DeliveryMode = topicconfig.DeliveryImmediate
	}
	if err == nil {
		config, err = config.With(overrides)
	}
	if err != nil || config.Storage.OnDisk() {
		return overrides
	}
	pinned[topicconfig.StorageName] = string(config.Storage)
	if config.CleanupPolicy.Compacts() { // object topics inherit neither this nor a schedule
		pinned["cleanup.policy"] = config.Value("cleanup.policy")
	}
	if config.DeliveryMode == topicconfig.DeliveryScheduled {
		pinned["delivery.mode"] = config.Value("delivery.mode")
	}
	return pinned
}
