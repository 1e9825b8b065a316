package node

import (
	"cmp"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/group/grouphost"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/internal/service/topic/hosting"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/vfs"
)

// logDir describes the data directory to administrators.
func (n *Node) logDir() backend.LogDir {
	d := backend.LogDir{Path: n.absoluteDir(), Holds: n.data.Path, Total: -1, Usable: -1}
	if space, ok := n.config.FS.(vfs.SpaceReporter); ok {
		if free, total, err := space.Space(n.data.Path); err == nil {
			d.Total, d.Usable = total, free
		}
	}
	return d
}

// absoluteDir returns the absolute path of the data directory.
func (n *Node) absoluteDir() string {
	abs, err := filepath.Abs(n.config.DataDir)
	if err != nil {
		return n.config.DataDir // the working directory is unknown
	}
	return abs
}

// kafkaRecoveryThreads is the number that the server's configuration has by default.
const kafkaRecoveryThreads = 2

// given describes a setting without a default.
func given(name, value, doc string) backend.ServerConfig {
	return backend.ServerConfig{Name: name, Value: value, Type: topicconfig.List, Doc: doc}
}

// number describes a setting whose value 0 stands for its default.
func number(name string, value, byDefault int64, doc string) backend.ServerConfig {
	return backend.ServerConfig{
		Name: name, Value: strconv.FormatInt(cmp.Or(value, byDefault), 10), Default: strconv.FormatInt(byDefault, 10),
		Type: topicconfig.Int, Doc: doc,
	}
}

// millis is number for a time in milliseconds.
func millis(name string, value, byDefault time.Duration, doc string) backend.ServerConfig {
	s := number(name, value.Milliseconds(), byDefault.Milliseconds(), doc)
	s.Type = topicconfig.Long
	return s
}

// settings lists the settings of the node, by Kafka's names, with the values in force.
func (n *Node) settings() []backend.ServerConfig {
	return slices.Concat(n.config.settings(n), n.clusterSettings(), groupSettings(n.config.Groups), transactionSettings(n.config.Transactions), n.config.streamSettings(),
		n.config.cleanerSettings())
}

func groupSettings(c grouphost.GroupConfig) []backend.ServerConfig {
	delay := millis("group.initial.rebalance.delay.ms", max(c.InitialRebalanceDelay, 0), grouphost.DefaultInitialRebalanceDelay,
		"How long an empty group waits for more members after its first one joins.")
	if c.InitialRebalanceDelay < 0 {
		delay.Value = "0"
	}
	return []backend.ServerConfig{
		delay,
		number("offsets.topic.num.partitions", int64(max(c.OffsetsPartitions, 0)), grouphost.DefaultOffsetsPartitions,
			"How many partitions the topic with the state of groups is created with."),
		millis("group.min.session.timeout.ms", c.MinSessionTimeout, 6*time.Second, "The shortest session timeout that a member may ask for."),
		millis("group.max.session.timeout.ms", c.MaxSessionTimeout, 30*time.Minute, "The longest session timeout that a member may ask for."),
		millis("group.consumer.session.timeout.ms", c.ConsumerSessionTimeout, 45*time.Second, "The session timeout in groups of the consumer protocol."),
		millis("group.consumer.heartbeat.interval.ms", c.ConsumerHeartbeatInterval, 5*time.Second, "The heartbeat interval in groups of the consumer protocol."),
		number("group.consumer.max.size", int64(c.ConsumerMaxSize), math.MaxInt32, "How many members a group of the consumer protocol may have."),
		millis("group.share.session.timeout.ms", c.ShareSessionTimeout, 45*time.Second, "The session timeout in share groups."),
		millis("group.share.heartbeat.interval.ms", c.ShareHeartbeatInterval, 5*time.Second, "The heartbeat interval in share groups."),
		millis("group.share.record.lock.duration.ms", c.ShareLockDuration, 30*time.Second, "How long a member of a share group may hold a record."),
		number("group.share.delivery.count.limit", int64(c.ShareDeliveryLimit), 5, "How often a share group delivers a record before giving it up."),
		number("group.share.partition.max.record.locks", int64(c.ShareMaxLocks), 2000, "How many records of a partition a share group may hold at once."),
		number("group.max.size", int64(c.MaxSize), math.MaxInt32, "How many members a group may have."),
		number("offsets.retention.minutes", int64(c.OffsetsRetention/time.Minute), 7*24*60,
			"How long the offsets of a group without members are kept."),
		millis("offsets.retention.check.interval.ms", c.OffsetsRetentionCheck, 10*time.Minute,
			"How often to look for expired offsets."),
		number("offset.metadata.max.bytes", int64(c.OffsetMetadataMax), 4096, "The longest metadata text that a client may commit with an offset."),
	}
}

func (c *Config) settings(n *Node) []backend.ServerConfig {
	id := number("node.id", int64(c.NodeID), -1, "The id of this node.")
	id.Value, id.Default = strconv.Itoa(int(c.NodeID)), ""
	brokerID := id
	brokerID.Name = "broker.id"
	rack := given("broker.rack", c.Rack, "The rack that the node is in.")
	rack.Type = topicconfig.String
	expiry := millis(backend.ProducerIDExpiration, c.ProducerExpiry, 24*time.Hour,
		"How long a partition remembers a producer that writes nothing.")
	expiry.Type = topicconfig.Int
	return []backend.ServerConfig{
		id, brokerID, rack,
		number("offsets.topic.replication.factor", int64(min(n.meta.View().BrokerCount(), 3)), 1,
			"How many replicas the topic with the state of groups has."),
		given("process.roles", "broker,controller", "What this node does: it serves clients and keeps the metadata."),
		given("listeners", n.kafka.named(func(l KafkaListener) string { return l.Addr.String() }), "Where Kafka clients connect."),
		given("advertised.listeners", n.kafka.named(KafkaListener.advertisedText),
			"The addresses advertised to Kafka clients, one for each listener. Without a host, a client is given the address that "+
				"it connected to."),
		given("log.dirs", n.absoluteDir(), "Where the partitions are."),
		given("log.dir", n.absoluteDir(), "Where the partitions are."),
		number("num.recovery.threads.per.data.dir", int64(c.RecoveryThreads), kafkaRecoveryThreads,
			"How many partitions are opened at the same time."),
		millis("log.retention.check.interval.ms", c.RetentionCheck, 5*time.Minute,
			"How often to look for segments to delete."),
		expiry,
		millis("log.flush.offset.checkpoint.interval.ms", c.RecoveryPointCheckpoint, hosting.RecoveryPointInterval,
			"How often to checkpoint how far each log is known to be on disk."),
		millis("log.flush.start.offset.checkpoint.interval.ms", c.LogStartCheckpoint, hosting.LogStartInterval,
			"How often to checkpoint where each log starts."),
		millis("replica.high.watermark.checkpoint.interval.ms", c.HighWatermarkCheckpoint, hosting.WatermarkInterval,
			"How often to checkpoint high watermarks."),
	}
}

// streamSettings lists the settings of streams, with the values in force.
func (c Config) streamSettings() []backend.ServerConfig {
	made, _ := c.streams().EngineConfig() // checked when the node was opened
	unset := c.streams()
	unset.Streams = streamhost.StreamConfig{}
	byDefault, _ := unset.EngineConfig()
	size := func(name string, value, byDefault int64, doc string) backend.ServerConfig {
		s := number(name, value, byDefault, doc)
		s.Value, s.Type = strconv.FormatInt(value, 10), topicconfig.Long
		return s
	}
	wait := func(name string, value, byDefault time.Duration, doc string) backend.ServerConfig {
		return size(name, value.Milliseconds(), byDefault.Milliseconds(), doc+" In milliseconds.")
	}
	net := cmp.Or(c.Streams.NetBandwidth, streamhost.DefaultNetBandwidth)
	return []backend.ServerConfig{
		number("store.inflight", int64(c.Streams.StoreInflight), int64(objstore.DefaultCalls()),
			"How many calls of the object store may be in flight, beside the puts of the log."),
		size("wal.batch_bytes", int64(made.WALBatchBytes), int64(byDefault.WALBatchBytes), "How long one object of the streams' log may be."),
		wait("wal.batch_interval", made.WALBatchInterval, byDefault.WALBatchInterval, "The shortest time between two of them that are not full."),
		wait("wal.blocked_interval", made.WALBlockedInterval, byDefault.WALBlockedInterval, "The same while a writer is blocked."),
		size("wal.max_unflushed", made.WALMaxUnflushed, byDefault.WALMaxUnflushed, "How much may wait to be acknowledged."),
		number("wal.inflight", int64(made.WALInflight), int64(byDefault.WALInflight), "How many objects of the log may be in flight at once."),
		size("wal.readahead", made.WALReadahead, byDefault.WALReadahead, "How much of a dead node's log is read ahead."),
		size("cache.wal_size", made.CacheWALSize, byDefault.CacheWALSize, "The cache of records that are not uploaded yet, or were recently."),
		size("cache.block_size", made.CacheBlockSize, byDefault.CacheBlockSize, "The cache of what was read from the object store."),
		size("cache.index_size", made.CacheIndexSize, byDefault.CacheIndexSize, "The cache of the objects' indexes."),
		size("upload.threshold", made.UploadThreshold, byDefault.UploadThreshold, "How much of the log is uploaded at once, up to a third of its cache."),
		wait("upload.interval", made.UploadInterval, byDefault.UploadInterval, "How old a record may get before it is uploaded."),
		wait("compact.interval", made.CompactInterval, byDefault.CompactInterval, "The pause between two rounds over objects of several streams."),
		wait("compact.minor_interval", made.CompactMinorInterval, byDefault.CompactMinorInterval, "The pause between two passes over a stream's small objects."),
		wait("compact.major_interval", made.CompactMajorInterval, byDefault.CompactMajorInterval, "The pause between two passes over all of a stream's objects."),
		size("compact.cache", made.CompactCache, byDefault.CompactCache, "How much memory compaction may use."),
		size("compact.bandwidth", made.CompactBandwidth, byDefault.CompactBandwidth, "How many bytes a second compaction reads and writes; 0 is no bound."),
		size("net.bandwidth", net, streamhost.DefaultNetBandwidth, "How many bytes a second this machine can send to the object store."),
		wait("gc.interval", made.GCInterval, byDefault.GCInterval, "The pause between two looks at objects that nothing uses."),
		wait("gc.grace", made.GCGrace, byDefault.GCGrace, "How long an object that nothing uses stays."),
	}
}
