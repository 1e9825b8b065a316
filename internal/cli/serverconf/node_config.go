package serverconf

import (
	"cmp"
	"maps"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/group/grouphost"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/internal/service/topic/cleaner"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// NodeSettings converts the keys to a node's configuration.
func NodeSettings(s config.Server, l Limits) node.Config {
	return node.Config{
		DataDir:                  s.DataDir,
		NodeID:                   s.NodeID,
		Kafka:                    KafkaListeners(s),
		HTTP:                     s.HTTPListen,
		InsecureListen:           s.InsecureListen,
		Security:                 Security(s),
		MirrorSecret:             strings.TrimSpace(s.MirrorSecret),
		ExportUsers:              s.Security.ExportUsers,
		Console:                  console(s.Console),
		HTTPOrigins:              itemsOf(s.HTTPOrigins, cmdline.Words),
		SQL:                      sqlSettings(s.SQL, l.sql),
		MetaStore:                MetaStore(s),
		Cluster:                  clusterSettings(s),
		Rack:                     s.Rack,
		Store:                    s.Store,
		WALStore:                 s.WALStore,
		Diskless:                 s.Diskless,
		Streams:                  streamSettings(s),
		Tables:                   tableSettings(s),
		MemoryLimit:              l.Memory,
		TopicDefaults:            topicDefaults(s),
		TopicPatterns:            topicPatterns(s),
		NumPartitions:            s.NumPartitions,
		DefaultReplicationFactor: s.DefaultReplication,
		DisableAutoCreateTopics:  !s.AutoCreateTopics,
		DisableDeleteTopics:      !s.DeleteTopic,
		MaxPartitions:            noneForZero(int(s.MaxPartitions)),
		DiskReserve:              swapped(s.DiskReserve),
		MaxConnections:           l.connections,
		MaxPendingConnections:    l.pending,
		MaxConnectionsPerIP:      unlimited(s.MaxConnectionsPerIP),
		ConnectionsMaxIdle:       idleTime(s.ConnectionsMaxIdle),
		SocketRequestMaxBytes:    int32(s.SocketRequestMaxBytes),
		QueuedMaxRequestBytes:    l.requestBytes,
		FetchMaxBytes:            int32(s.FetchMaxBytes),
		FetchSessions:            noneForZero(int(s.MaxFetchSessions)),
		RecoveryThreads:          int(s.NumRecoveryThreads),
		MaxOpenFiles:             l.openFiles,
		InitialTaskDelay:         s.InitialTaskDelay,
		TierInterval:             s.TierInterval,
		TierCopyRate:             s.TierCopyRate,
		IngestHoldBytes:          cmp.Or(s.IngestHoldBytes, -1),
		RetentionCheck:           s.RetentionCheckInterval,
		ProducerCheck:            s.ProducerIDExpirationCheck,
		ProducerExpiry:           s.ProducerIDExpiration,
		RecoveryPointCheckpoint:  s.RecoveryPointCheckpointInterval,
		LogStartCheckpoint:       s.LogStartCheckpointInterval,
		HighWatermarkCheckpoint:  s.HighWatermarkCheckpointInterval,
		Cleaner:                  cleanerSettings(s),
		Groups:                   groupSettings(s),
		Transactions:             transactionSettings(s),
		GroupMetrics:             s.GroupMetrics,
		TraceEndpoint:            s.TraceEndpoint,
		TraceSampleRatio:         traceRatio(s.TraceRatio),
	}
}

// MetaStore converts the keys of the metadata log.
func MetaStore(s config.Server) metastore.MetaStore {
	return metastore.MetaStore{URL: s.MetaURL, CACert: s.MetaCACert, Cert: s.MetaCert, Key: s.MetaKey, User: s.MetaUser}
}

// KafkaListeners pairs listen addresses with advertised ones.
func KafkaListeners(s config.Server) []node.Listener {
	var all []node.Listener
	for i, listen := range s.KafkaListen {
		l := node.Listener{Listen: listen}
		if i < len(s.KafkaAdvertise) {
			l.Advertise = auth.Address(s.KafkaAdvertise[i])
		}
		all = append(all, l)
	}
	return all
}

// groupSettings converts the keys of groups.
func groupSettings(s config.Server) grouphost.GroupConfig {
	delay := s.GroupInitialDelay
	if delay == 0 {
		delay = -1 // means none to node
	}
	return grouphost.GroupConfig{
		OffsetsPartitions:     s.OffsetsPartitions,
		InitialRebalanceDelay: delay,
		MinSessionTimeout:     s.GroupMinSession,
		MaxSessionTimeout:     s.GroupMaxSession,
		MaxSize:               unlimited(s.GroupMaxSize),
		OffsetsRetention:      time.Duration(s.OffsetsRetentionMinutes) * time.Minute,
		OffsetsRetentionCheck: s.OffsetsRetentionCheck,
		OffsetMetadataMax:     int(s.OffsetMetadataMax),

		ConsumerSessionTimeout:    s.ConsumerSession,
		ConsumerHeartbeatInterval: s.ConsumerHeartbeat,
		ConsumerMaxSize:           unlimited(s.ConsumerMaxSize),

		ShareSessionTimeout:    s.ShareSession,
		ShareHeartbeatInterval: s.ShareHeartbeat,
		ShareLockDuration:      s.ShareLock,
		ShareDeliveryLimit:     s.ShareDeliveries,
		ShareMaxLocks:          s.ShareMaxLocks,
	}
}

func transactionSettings(s config.Server) grouphost.TxnConfig {
	return grouphost.TxnConfig{Partitions: s.TransactionPartitions, MaxTimeout: s.TransactionMaxTimeout, IDExpiration: s.TransactionalIDExpiration}
}

func cleanerSettings(s config.Server) cleaner.Config {
	return cleaner.Config{
		Disabled: !s.CleanerEnable, Threads: int(s.CleanerThreads), Backoff: s.CleanerBackoff,
		DedupeBufferBytes: s.CleanerDedupeBuffer, MaxBytesPerSecond: s.CleanerBytesPerSecond,
	}
}

func tableSettings(s config.Server) node.TableConfig {
	return node.TableConfig{
		Flight: node.Listener{Listen: s.FlightListen, Advertise: auth.Address(s.FlightAdvertise)}, DisableAutoCreate: !s.AutoCreateTables, WriterTTL: s.WriterTTL,
		PostgresListen:        s.PostgresListen,
		PostgresSemantics:     s.SQL.PostgresSemantics,
		LakeCatalog:           s.LakeCatalog,
		LakeRole:              s.LakeRole,
		LakeSnapshotRetention: s.LakeSnapshotRetention,
	}
}

// streamSettings converts the keys of streams.
func streamSettings(s config.Server) streamhost.StreamConfig {
	return streamhost.StreamConfig{
		StoreInflight:        int(s.StoreInflight),
		WALBatchBytes:        max(s.WALBatchBytes, 0),
		WALBatchInterval:     swapped(s.WALBatchInterval),
		WALBlockedInterval:   swapped(s.WALBlockedInterval),
		WALMaxUnflushed:      max(s.WALMaxUnflushed, 0),
		WALInflight:          int(s.WALInflight),
		WALReadahead:         max(s.WALReadahead, 0),
		CacheWALSize:         max(s.CacheWALSize, 0),
		CacheBlockSize:       max(s.CacheBlockSize, 0),
		CacheIndexSize:       max(s.CacheIndexSize, 0),
		UploadThreshold:      s.UploadThreshold,
		UploadInterval:       s.UploadInterval,
		CompactInterval:      s.CompactInterval,
		CompactMinorInterval: s.CompactMinorInterval,
		CompactMajorInterval: s.CompactMajorInterval,
		CompactCache:         max(s.CompactCache, 0),
		CompactBandwidth:     swapped(s.CompactBandwidth),
		NetBandwidth:         s.NetBandwidth,
		GCInterval:           s.GCInterval,
		GCGrace:              s.GCGrace,
	}
}

// topicDefaults returns the settings of all topics: those given by their own names override the server keys that are
// their defaults.
func topicDefaults(s config.Server) map[string]string {
	defaults := map[string]string{"max.message.bytes": strconv.FormatInt(s.MessageMaxBytes, 10)}
	maps.Copy(defaults, s.TopicDefaults)
	return defaults
}

func topicPatterns(s config.Server) []topicview.TopicPattern {
	var patterns []topicview.TopicPattern
	for _, p := range s.TopicPatterns {
		patterns = append(patterns, topicview.TopicPattern{Pattern: p.Pattern, Settings: p.Settings})
	}
	return patterns
}

// unlimited converts a count that means no limit to node's value for it.
func unlimited(n int32) int {
	if n == math.MaxInt32 {
		return 0
	}
	return int(n)
}

// longIdle stands for forever.
const longIdle = 100 * 365 * 24 * time.Hour

// idleTime converts a duration that means forever to one that can be added to a clock.
func idleTime(d time.Duration) time.Duration {
	if d <= 0 || d > longIdle {
		return longIdle
	}
	return d
}

// noneForZero converts 0, which means none, to node's value for that, where 0 is the default.
func noneForZero(n int) int {
	if n == 0 {
		return -1
	}
	return n
}

// traceRatio converts no sampling to node's value for it.
func traceRatio(ratio float64) float64 {
	if ratio == 0 {
		return -1
	}
	return ratio
}

// swapped converts between the configuration, where -1 leaves the choice to the server and 0 means none, and node, where
// it is the other way round.
func swapped[N int64 | time.Duration](n N) N {
	switch n {
	case -1:
		return 0
	case 0:
		return -1
	}
	return n
}
