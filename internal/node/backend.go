package node

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicadmin"
)

// kafkaBackend is the node as the broker sees it.
type kafkaBackend struct {
	n *topicStage
	*topicadmin.Admin
	topicSource
}

func (n *topicStage) newKafkaBackend() kafkaBackend {
	return kafkaBackend{n: n, Admin: n.topics, topicSource: topicSource{n.partitionStage}}
}

var _ backend.Backend = kafkaBackend{}

// ClusterID is the cluster's identity.
func (b kafkaBackend) ClusterID() string { return b.n.clusterID }

// NodeID is this node's id.
func (b kafkaBackend) NodeID() int32 { return b.n.config.NodeID }

// Nodes returns the live nodes, under the addresses that the client should use.
func (b kafkaBackend) Nodes(via backend.Via) []backend.Node {
	host, port := b.n.kafka.advertised(via)
	self := backend.Node{ID: b.n.config.NodeID, Host: host, Port: port, Rack: b.n.config.Rack}
	if b.n.cluster == nil {
		return []backend.Node{self}
	}
	listener := slices.IndexFunc(b.n.kafka, func(l KafkaListener) bool { return l.Addr.String() == via.Listener.String() })
	return b.n.cluster.Nodes(self, max(listener, 0))
}

// ResolveConfig applies the server's defaults.
func (b kafkaBackend) ResolveConfig(name string, overrides map[string]string) (topicconfig.Config, error) {
	config, err := b.n.catalog.Resolve(name, overrides)
	if err != nil {
		return config, err
	}
	return config, b.n.checkTier(config)
}

// LogDirs is the one data directory.
func (b kafkaBackend) LogDirs() []backend.LogDir { return []backend.LogDir{b.n.logDir()} }

// ServerConfigs are the settings that the node was started with.
func (b kafkaBackend) ServerConfigs() []backend.ServerConfig { return b.n.settings() }

// NodeConfigs are the settings that were changed while the node ran.
func (b kafkaBackend) NodeConfigs() backend.NodeConfigs { return b.n.catalog.NodeConfigs() }

// NextProducerID assigns an id.
func (b kafkaBackend) NextProducerID(ctx context.Context) (int64, error) {
	id, err := b.n.producerIDs.Take(ctx)
	return id, b.n.partitions.ClientError(err)
}

// topicSource finds topics and their logs.
type topicSource struct{ n *partitionStage }

// Topics is the newest state of the metadata log.
func (b topicSource) Topics() backend.Topics {
	return b.n.catalog.View(b.n.meta.View())
}

// Partition finds a log.
func (b topicSource) Partition(topic backend.TopicID, index int32) (*partition.Log, error) {
	return b.n.partitions.Find(topic, index)
}
