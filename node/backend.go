package node

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/broker"
	"github.com/tidemark-io/tidemark/internal/topic/topicadmin"
	"github.com/tidemark-io/tidemark/partition"
	"github.com/tidemark-io/tidemark/topicconfig"
)

// backend is the node as the broker sees it.
type backend struct {
	n *Node
	*topicadmin.Admin
}

var _ broker.Backend = backend{}

// ClusterID is the cluster's identity.
func (b backend) ClusterID() string { return b.n.clusterID }

// NodeID is this node's id.
func (b backend) NodeID() int32 { return b.n.config.NodeID }

// Nodes returns the live nodes, under the addresses that the client should use.
func (b backend) Nodes(via broker.Via) []broker.Node {
	host, port := b.n.kafka.advertised(via)
	self := broker.Node{ID: b.n.config.NodeID, Host: host, Port: port, Rack: b.n.config.Rack}
	if b.n.cluster == nil {
		return []broker.Node{self}
	}
	listener := slices.IndexFunc(b.n.kafka, func(l KafkaListener) bool { return l.Addr.String() == via.Listener.String() })
	return b.n.cluster.Nodes(self, max(listener, 0))
}

// Topics is the newest state of the metadata log.
func (b backend) Topics() broker.Topics {
	return b.n.catalog.View(b.n.meta.View())
}

// Partition finds a log.
func (b backend) Partition(topic broker.TopicID, index int32) (*partition.Log, error) {
	return b.n.partitions.Find(topic, index)
}

// ResolveConfig applies the server's defaults.
func (b backend) ResolveConfig(name string, overrides map[string]string) (topicconfig.Config, error) {
	config, err := b.n.catalog.Resolve(name, overrides)
	if err != nil {
		return config, err
	}
	return config, b.n.checkTier(config)
}

// LogDirs is the one data directory.
func (b backend) LogDirs() []broker.LogDir { return []broker.LogDir{b.n.logDir()} }

// ServerConfigs are the settings that the node was started with.
func (b backend) ServerConfigs() []broker.ServerConfig { return b.n.settings() }

// NodeConfigs are the settings that were changed while the node ran.
func (b backend) NodeConfigs() broker.NodeConfigs { return b.n.catalog.NodeConfigs() }

// NextProducerID assigns an id.
func (b backend) NextProducerID(ctx context.Context) (int64, error) {
	id, err := b.n.producerIDs.Take(ctx)
	return id, b.n.partitions.ClientError(err)
}
