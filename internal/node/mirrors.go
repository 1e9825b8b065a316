package node

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorhost"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/listener/console"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/sealing"
)

// mirrors is the node's mirrors, and their in-process way to its Kafka server.
type mirrors struct {
	host  *mirrorhost.Host
	local *console.Backend
}

// mirrorBackend may add partitions to mirrored topics, which clients may not.
type mirrorBackend struct{ kafkaBackend }

// CreatePartitions follows the source's partitions.
func (b mirrorBackend) CreatePartitions(ctx context.Context, topics []backend.CreatePartitions) []error {
	return b.n.objectTopics.CreatePartitions(ctx, topics)
}

func (n *metaStage) watchMirror(topic string, id meta.TopicID, index int32) func() partition.Mirror {
	return mirrorstate.Watch(n.meta.View, topic, id, index)
}

func (n *metaStage) mirroredUntil(topic string) (ms int64) {
	return mirrorstate.ReadOnlyUntil(n.meta.View(), topic)
}

func (n *baseStage) sealingKeys() sealing.Keys {
	return sealing.Keys{Secret: n.config.MirrorSecret, FS: n.config.FS, DataDir: n.config.DataDir}
}

func (n *jobStage) newMirrors() {
	c := n.config
	local := &console.Backend{Node: c.NodeID, View: n.meta.View, DialPeer: n.peers.Dial, Kafka: console.NewListener(n.kafka[0].Addr)}
	n.mirrors = mirrors{local: local, host: mirrorhost.New(mirrorhost.Options{
		Env: n.env, Meta: n.meta, Backend: mirrorBackend{n.newKafkaBackend()}, Policy: clusterPolicy{n.security.Policy(), n.metaStage},
		Keys: n.sealingKeys(), Replicas: c.DefaultReplicationFactor,
		Peer: n.peers.At, Dial: local.Dial, Schemas: n.schemas, PinStorage: n.catalog.PinStorage,
		IsSuperUser: n.security.IsSuperUser, ExportUsers: c.ExportUsers,
		Propagate: n.propagate,
	})}
}

func (n *listenerStage) startMirrors(context.Context) error {
	n.serve("the mirrors' Kafka listener", func() error { return n.broker.Serve(n.mirrors.local.Kafka, nil) }, n.broker.Shutdown)
	n.runJobs("mirrors", n.mirrors.host.Reconcile, n.mirrors.host.Close)
	return nil
}
