package node

import (
	"math"
	"path/filepath"
	"strconv"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/vfs"
)

// logDir describes the data directory to administrators.
func (n *adminStage) logDir() backend.LogDir {
	d := backend.LogDir{Path: n.absoluteDir(), Holds: n.data.Path, Total: -1, Usable: -1}
	if space, ok := n.config.FS.(vfs.SpaceReporter); ok {
		if free, total, err := space.Space(n.data.Path); err == nil {
			d.Total, d.Usable = total, free
		}
	}
	return d
}

// absoluteDir returns the absolute path of the data directory.
func (n *baseStage) absoluteDir() string {
	abs, err := filepath.Abs(n.config.DataDir)
	if err != nil {
		return n.config.DataDir // the working directory is unknown
	}
	return abs
}

// settings lists the keys of the configuration, and what Kafka's tools expect under names that are no keys here.
func (n *tableStage) settings() []backend.ServerConfig {
	id := strconv.Itoa(int(n.config.NodeID))
	all := append(n.config.Describe(), []backend.ServerConfig{
		{Name: "node.id", Value: id, Type: topicconfig.Int, Doc: "The id of this node."},
		{Name: "broker.id", Value: id, Type: topicconfig.Int, Doc: "The id of this node."},
		{
			Name: "offsets.topic.replication.factor", Value: strconv.Itoa(max(min(n.meta.View().BrokerCount(), 3), 1)), Default: "1",
			Type: topicconfig.Int, Doc: "How many replicas the topic with the state of groups has.",
		},
		{Name: "process.roles", Value: "broker,controller", Type: topicconfig.List, Doc: "What this node does: it serves clients and keeps the metadata."},
		{
			Name: "listeners", Value: n.kafka.named(func(l KafkaListener) string { return l.Addr.String() }), Type: topicconfig.List,
			Doc: "Where Kafka clients connect.",
		},
		{
			Name: "advertised.listeners", Value: n.kafka.named(KafkaListener.advertisedText), Type: topicconfig.List,
			Doc: "The addresses advertised to Kafka clients, one for each listener. Without a host, a client is given the address that it connected to.",
		},
		{Name: "log.dirs", Value: n.absoluteDir(), Type: topicconfig.List, Doc: "Where the partitions are."},
		{Name: "log.dir", Value: n.absoluteDir(), Type: topicconfig.List, Doc: "Where the partitions are."},
	}...)
	if n.cluster == nil {
		return all
	}
	unlimited := strconv.FormatInt(math.MaxInt64, 10)
	for _, name := range []string{backend.LeaderThrottledRate, backend.FollowerThrottledRate} {
		all = append(all, backend.ServerConfig{
			Name: name, Value: unlimited, Default: unlimited, Type: topicconfig.Long,
			Doc: "How many bytes a second throttled replicas may copy while they catch up.",
		})
	}
	return all
}
