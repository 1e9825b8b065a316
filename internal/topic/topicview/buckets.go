package topicview

import (
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"strconv"

	"github.com/tidemark-io/tidemark/broker"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/topicconfig"
)

// TablePrefix and the topic's id in hexadecimal name the table that holds an object topic.
const TablePrefix = "kafka."

// TableName is the name of an object topic's table.
func TableName(id meta.TopicID) string { return meta.TopicTableName(id) }

// ChangelogID is the id of the topic that shows a table's changelog. It ends with the table's id, so every node proposes
// the same topic, and a later table of the same name gets another. So does a table each time that it is renamed.
func ChangelogID(cluster string, table meta.TableID, renames int) (id meta.TopicID) {
	if renames > 0 {
		cluster += "/" + strconv.Itoa(renames)
	}
	sum := sha256.Sum256([]byte(cluster))
	copy(id[:8], sum[:])
	id[0] &= 0x7f // Kafka's ids never begin with a dash in base64
	binary.BigEndian.PutUint64(id[8:], uint64(table))
	return id
}

// ChangelogTable returns the table that a [ChangelogID] names.
func ChangelogTable(id meta.TopicID) meta.TableID {
	return meta.TableID(binary.BigEndian.Uint64(id[8:]))
}

// TableOf returns the table whose buckets are the topic's partitions, or nil.
func TableOf(s *meta.State, t *broker.Topic) (table *meta.Table) {
	switch t.Config.Storage {
	case topicconfig.StorageObject:
		table, _ = s.Table(TableName(t.ID))
	case topicconfig.StorageChangelog:
		table, _ = s.TableByID(ChangelogTable(t.ID))
	}
	return table
}

// BucketOf returns the bucket that is a topic's partition. Those of a partitioned table are numbered in order of creation.
func BucketOf(table *meta.Table, index int32) meta.BucketID {
	if table.Partitioned {
		return meta.BucketID{Table: table.ID, Partition: meta.PartitionID(index / table.Buckets), Bucket: index % table.Buckets}
	}
	return meta.BucketID{Table: table.ID, Partition: meta.NoPartition, Bucket: index}
}

// PartitionOf is the inverse of [BucketOf].
func PartitionOf(table *meta.Table, id meta.BucketID) int32 {
	if table.Partitioned {
		return int32(id.Partition)*table.Buckets + id.Bucket
	}
	return id.Bucket
}

// bucketSource is what the leaders of a topic on tablets follow from. It is zero for a disk topic.
type bucketSource struct {
	table       *meta.Table
	coordinator meta.Coordinator
}

func bucketSourceOf(s *meta.State, t *broker.Topic) bucketSource {
	if t.Config.Storage.OnDisk() {
		return bucketSource{}
	}
	return bucketSource{TableOf(s, t), s.Coordinator()}
}

// vacantEpoch is added to the leader epoch of a dropped bucket, since clients ignore an epoch that went back.
const vacantEpoch = 1 << 30

// leadByBuckets makes the leader of each bucket the leader and first replica of its partition. Kafka cannot remove a partition, so the
// coordinator serves an empty one where a table has dropped its own.
func leadByBuckets(s *meta.State, t *broker.Topic) {
	table := TableOf(s, t)
	for i := range t.Partitions {
		p := broker.Partition{Leader: -1}
		if table != nil {
			if b, ok := s.Bucket(BucketOf(table, int32(i))); ok {
				p.Leader, p.LeaderEpoch = b.Node, int32(max(b.LeaderEpoch, 0))
			} else if c := s.Coordinator(); table.Partitioned && c.Epoch > 0 {
				p.Leader, p.LeaderEpoch = c.Node, vacantEpoch+int32(c.Epoch)
			}
		}
		if p.Leader >= 0 {
			p.Replicas = []int32{p.Leader}
			p.InSync = p.Replicas
		}
		t.Partitions[i] = p
	}
}

// Storable reports whether all nodes can serve a topic at a metadata level. Release 0.3.0 compacts and schedules on disk only.
func Storable(c topicconfig.Config, level meta.Level) bool {
	return c.Storage != topicconfig.StorageObject || level >= meta.LevelRelease040 ||
		(!c.CleanupPolicy.Compacts() && c.DeliveryMode != topicconfig.DeliveryScheduled)
}

// PinStorage returns the overrides with which to create a topic. A default of tidemark.storage becomes the topic's own
// setting, because it cannot change later. Topics that object storage cannot serve, such as tiered ones, stay on disk.
func (c *Catalog) PinStorage(name string, overrides map[string]string, level meta.Level) map[string]string {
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
		if config.Storage == topicconfig.StorageObject && level >= meta.LevelRelease040 && inherited.CleanupPolicy.Compacts() &&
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
	if err != nil || config.Storage.OnDisk() || !Storable(config, level) || (InternalTopic(name) && level < meta.LevelRelease040) {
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
