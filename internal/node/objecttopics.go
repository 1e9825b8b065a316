package node

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/listener/broker"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/topic/objecttopic"
	"github.com/tidemark-io/tidemark/internal/service/topic/relay"
	"github.com/tidemark-io/tidemark/internal/service/topic/staging"
)

func (n *topicStage) openObjectTopics(context.Context) error {
	n.objectTopics = objecttopic.Open(objecttopic.Options{
		Env: n.env, Meta: n.meta, Catalog: n.catalog, Tables: n.tables, Reconciler: n.reconciler, Admin: n.topics,
		Externals: n.partitions.Externals(), TableService: n.tableService,
		Tablet: n.tablets.Tablet, ClosedLog: n.tablets.ClosedLog, Mirror: n.watchMirror, Prepare: n.prepareObjectTopics, Holds: n.holds().OfPartition,
		Admit:  n.backlogs.AdmitRecords,
		Events: n.partitions.LogEvents(), CacheBytes: n.memory.Bytes(memplan.ObjectTopicCache), RetentionCheck: n.config.RetentionCheck,
		CompactionPause: n.config.Cleaner.WithDefaults(n.config.MemoryLimit).Backoff, CheckSpace: n.checkStoreSpace(),
	})
	n.undo("object topics", n.objectTopics.Close)
	n.relay = relay.New(relay.Options{
		Env: n.env, View: n.meta.View, Topics: topicSource{n.partitionStage}.Topics, Leader: n.objectTopics, Peer: n.peers.At, Engine: n.streams.Engine,
		CacheBytes: n.memory.Bytes(memplan.ZoneReads),
	})
	n.memory.Pool().Count(n.relay.Bytes)
	n.undo("the relay of object topics", n.relay.Close)
	return nil
}

// openForwarder returns nil on a node without peers.
func (n *listenerStage) openForwarder() broker.Forwarder {
	if n.cluster == nil {
		return nil
	}
	f := staging.New(staging.Options{
		Node: n.config.NodeID, Rack: n.config.Rack, Cluster: n.clusterID, Log: n.log, View: n.meta.View,
		CatchUp: n.meta.CatchUp, HasOldSettings: n.catalog.Outdated,
		IsOn: func() bool { return n.catalog.NodeConfigs().All.Settings[backend.ZoneWrites] != "" },
		Peer: n.peers.At, Dial: n.peers.DialKafka, Store: n.streams.RetryingBucket, MemoryBytes: n.memory.Bytes(memplan.ZoneWrites),
	})
	n.memory.Pool().Count(f.Bytes)
	n.undo("the forwarding of batches", f.Close)
	return f
}

func (n *metaStage) connectPeer(ctx context.Context, node int32) (broker.PeerConn, error) {
	conn, err := n.peers.Connect(ctx, node)
	if err != nil {
		return nil, err
	}
	return conn, nil
}

func (n *storageStage) prepareObjectTopics(ctx context.Context) error {
	if err := n.streams.CheckStore(); err != nil {
		return err
	}
	if _, err := n.streams.Engine(ctx); err != nil {
		return err
	}
	return n.member.RaiseLevel(ctx, meta.LevelTables)
}

// CreateTopics creates topics of any storage.
func (b kafkaBackend) CreateTopics(ctx context.Context, topics []backend.CreateTopic) []error {
	return b.n.objectTopics.CreateTopics(ctx, topics)
}

// CreatePartitions grows topics of any storage.
func (b kafkaBackend) CreatePartitions(ctx context.Context, topics []backend.CreatePartitions) []error {
	errs := make([]error, len(topics))
	var allowed []backend.CreatePartitions
	var places []int
	for i, t := range topics {
		errs[i] = mirrorstate.CheckWritable(b.n.meta.View(), t.Topic)
		if errs[i] == nil {
			allowed, places = append(allowed, t), append(places, i)
		}
	}
	if len(allowed) == 0 {
		return errs
	}
	for i, err := range b.n.objectTopics.CreatePartitions(ctx, allowed) {
		errs[places[i]] = err
	}
	return errs
}

// DeleteTopics deletes topics of any storage.
func (b kafkaBackend) DeleteTopics(ctx context.Context, topics []backend.TopicID) []error {
	return b.n.objectTopics.DeleteTopics(ctx, topics)
}
