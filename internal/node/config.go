package node

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"path"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/internal/service/cluster"
	"github.com/tidemark-io/tidemark/internal/service/group/grouphost"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/internal/service/topic/cleaner"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
	"github.com/tidemark-io/tidemark/vfs"
)

// Config configures a node. Only DataDir must be set; a zero value elsewhere takes the default that its comment names, which
// works on a laptop.
type Config struct {
	// DataDir holds the partitions and the metadata log, in Kafka's layout of a log.dir. It is created if it does not exist.
	DataDir string

	// NodeID is this node's id, at least 0. It is written into a new data directory and must not change after.
	NodeID int32

	// ClusterID is the cluster's id in a new data directory; empty generates one. In an existing directory it must be
	// empty or the directory's own.
	ClusterID string

	// Rack is where the node stands; clients can ask for it. Empty means none.
	Rack string

	// Kafka is where Kafka clients connect. The default is 127.0.0.1:9092. Port 0 picks a free one. A client is given the
	// address of the listener that it connected to, so internal and external clients can each have one that they can
	// reach.
	Kafka []Listener

	// HTTP is the HOST:PORT of health, readiness, metrics and profiles; empty means no listener. Port 0 picks a free one.
	HTTP string

	// InsecureListen allows listeners that other machines can reach although clients are not authenticated.
	InsecureListen bool

	// Security applies to the listeners whose address starts with a protocol, as in SASL_SSL://0.0.0.0:9093.
	Security security.Config

	// MirrorSecret encrypts the credentials of mirrors in the metadata. It is long, random, and the same on every node. If it is
	// empty, a node without peers keeps a key of its own in the data directory.
	MirrorSecret string

	// ExportUsers lets a caller with Alter on the cluster read the hashes of all passwords, for the mirror of another cluster.
	ExportUsers bool

	// Console says who may use the web console.
	Console ConsoleConfig

	// HTTPOrigins [http-origins] are the origins, such as https://example.com, whose pages may send events and read tables.
	HTTPOrigins []string

	// SQL configures the workers that answer whole SQL.
	SQL SQLConfig

	// TopicDefaults are settings that every topic has unless it sets them itself, by Kafka's names. TopicPatterns are the
	// same for topics whose names match; a later one wins over an earlier one.
	TopicDefaults map[string]string
	TopicPatterns []topicview.TopicPattern

	// NumPartitions [num.partitions, 1] and DefaultReplicationFactor [default.replication.factor, 1; 3 in a cluster] apply to topics that are
	// created without them.
	NumPartitions            int32
	DefaultReplicationFactor int16

	// DisableAutoCreateTopics is the opposite of [auto.create.topics.enable, true], DisableDeleteTopics that of
	// [delete.topic.enable, true].
	DisableAutoCreateTopics bool
	DisableDeleteTopics     bool

	// Limits of the Kafka listeners together; 0 is Kafka's default.
	MaxConnections        int           // [max.connections, no limit]
	MaxConnectionsPerIP   int           // [max.connections.per.ip, no limit]
	ConnectionsMaxIdle    time.Duration // [connections.max.idle.ms, 10 min]
	SocketRequestMaxBytes int32         // [socket.request.max.bytes, 100 MiB]
	QueuedMaxRequestBytes int64         // [queued.max.request.bytes, 256 MiB here]
	FetchMaxBytes         int32         // [fetch.max.bytes, 55 MiB]
	FetchSessions         int           // [max.incremental.fetch.session.cache.slots, 1000]

	// MaxPendingConnections bounds, for each of the Flight, PostgreSQL and HTTP listeners, the connections that have not logged in.
	// On HTTP idle ones count too. 0 is 1024.
	MaxPendingConnections int

	// MaxPartitions is how many partitions the node holds at most; 0 is [DefaultMaxPartitions], negative is no limit. Existing
	// ones are always opened.
	MaxPartitions int

	// DiskReserve is how many bytes of the disk are kept free of records: with less, producers are refused, so that
	// metadata, committed offsets and deletions have room. 0 is 256 MiB, or a twentieth of a small disk; negative is none.
	DiskReserve int64

	// How the log engine works; 0 is the default.
	RecoveryThreads  int           // [num.recovery.threads.per.data.dir] logs opened at the same time; 8
	SyncWorkers      int           // logs synced at the same time; 16
	MaxUnsyncedBytes int64         // of all logs; 256 MiB, at most an eighth of MemoryLimit
	MaxOpenFiles     int           // descriptors kept for files that are not being written; 1024
	InitialTaskDelay time.Duration // [log.initial.task.delay.ms] at the next multiple of the two intervals that follow
	RetentionCheck   time.Duration // [log.retention.check.interval.ms] 5 min
	ProducerCheck    time.Duration // [producer.id.expiration.check.interval.ms] 10 min
	ProducerExpiry   time.Duration // [producer.id.expiration.ms] 24 h

	// How often the checkpoint files are written when something has moved; 0 is Kafka's default.
	RecoveryPointCheckpoint time.Duration // [log.flush.offset.checkpoint.interval.ms] 1 min
	LogStartCheckpoint      time.Duration // [log.flush.start.offset.checkpoint.interval.ms] 1 min
	HighWatermarkCheckpoint time.Duration // [replica.high.watermark.checkpoint.interval.ms] 5 s

	// Cleaner is how topics are compacted.
	Cleaner cleaner.Config

	// Groups is how groups are coordinated.
	Groups grouphost.GroupConfig

	// Transactions is how transactions are coordinated.
	Transactions grouphost.TxnConfig

	// GroupMetrics is how detailed /metrics is about consumer groups: "off", "group" (a few series a group, the default) or
	// "partition" (one more for each partition that a group has an offset for).
	GroupMetrics string

	// TraceEndpoint is the URL of an OpenTelemetry receiver (OTLP over HTTP), such as http://127.0.0.1:4318; empty: there are
	// no traces, and they cost nothing.
	TraceEndpoint string

	// TraceSampleRatio is the share of requests and syncs that is traced, up to 1 for all; 0 is [DefaultTraceSampleRatio],
	// negative is none. Starts and new topics are always traced.
	TraceSampleRatio float64

	// FS is the file system that DataDir is on; nil is the real one.
	FS vfs.FS

	// Now is the machine's clock; nil is time.Now. While it differs from the object store's and the other nodes', the node goes by theirs.
	Now func() time.Time

	// Meta is the store of the metadata log; the node does not close it. Nil is what MetaStore names.
	Meta meta.Backend

	// MetaStore is where the metadata log is when Meta is nil. Its zero value is a file in DataDir.
	MetaStore metastore.MetaStore

	// Cluster is how the node works with others that share its metadata log.
	Cluster cluster.Config

	// Store is the object store of streams: a bucket, as in package objstore/cloud, or a directory, as a path or file:// URL.
	// It is opened and probed when the node starts, which fails if the store lacks something. Empty is a directory in DataDir,
	// which is created with the first stream.
	Store string

	// WALStore is a store for the write-ahead log alone, named like Store; it may also be a directory bucket of S3. Rows are only as
	// durable as it is until their upload. Once it has been used, a start without it is refused. Empty keeps the log in Store.
	WALStore string

	// Diskless says that DataDir may be lost at any time. New topics are then object topics, every node of the cluster refuses to
	// create one on disk, and this node does not start while there is one. It needs a cluster and a shared Store.
	Diskless bool

	// Streams are the settings of streams.
	Streams streamhost.StreamConfig

	// Tables are the settings of tables.
	Tables TableConfig

	TierInterval time.Duration // [remote.log.manager.task.interval.ms] 5 s
	TierCopyRate int64         // [remote.log.manager.copy.max.bytes.per.second] no limit

	// IngestHoldBytes [ingest.retention_hold_bytes, 1 GiB] is how much of each partition retention by age and compaction keep for an
	// ingestion that has not stored it. A negative number keeps nothing.
	IngestHoldBytes int64

	// MemoryLimit is how many bytes of memory the process should stay within; unsynced records and the caches of streams are
	// sized by it. 0 is no limit. The node does not set the Go runtime's limit.
	MemoryLimit int64

	// Log receives messages for people; nil discards them.
	Log *slog.Logger

	// LogLevel is the level of Log, so that it can be changed over HTTP; nil: it cannot be.
	LogLevel *slog.LevelVar

	// Progress is called as start-up and closing advance, with the phase, how many of its steps are done, and how many there
	// are, 0 for a phase without steps. It may be called by several goroutines at once, must be quick and must not call the
	// node. Nil is not called.
	Progress func(phase string, done, total int)

	// Version says what is running, for metrics and the log.
	Version string

	journalFrom int // see partition.JournalOptions.From; for tests
}

// Listener is an address to listen on, and the address that it advertises.
type Listener struct {
	Listen    string // HOST:PORT; without a host or with 0.0.0.0 or [::] it is every address of the machine
	Advertise string // HOST:PORT; empty: the address that the client has connected to. Port 0: the bound one
}

// Defaults of [Config].
const (
	DefaultKafkaListen     = "127.0.0.1:9092"
	DefaultRecoveryThreads = 8

	DefaultTraceSampleRatio = 0.01
)

func (c Config) withDefaults() Config {
	if len(c.Kafka) == 0 {
		c.Kafka = []Listener{{}}
	}
	c.Kafka = slices.Clone(c.Kafka)
	for i := range c.Kafka {
		c.Kafka[i].Listen = cmp.Or(c.Kafka[i].Listen, DefaultKafkaListen)
	}
	c.Cluster.Enabled = c.Cluster.Enabled || c.MetaStore.URL != ""
	if c.Cluster.Enabled && c.DefaultReplicationFactor == 0 {
		c.DefaultReplicationFactor = cluster.DefaultReplicationFactor
	}
	if c.MaxPartitions == 0 {
		c.MaxPartitions = DefaultMaxPartitions
	}
	if c.RecoveryThreads <= 0 {
		c.RecoveryThreads = DefaultRecoveryThreads
	}
	if c.TraceSampleRatio == 0 {
		c.TraceSampleRatio = DefaultTraceSampleRatio
	}
	c.MaxUnsyncedBytes = c.streams().UnsyncedBudget()
	if c.FS == nil {
		c.FS = vfs.OS()
	}
	if c.GroupMetrics == "" {
		c.GroupMetrics = string(observe.GroupsByGroup)
	}
	if c.Progress == nil {
		c.Progress = func(string, int, int) {}
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Log == nil {
		c.Log = slog.New(slog.NewTextHandler(io.Discard, nil))
	}
	return c
}

// validate reports everything that is wrong with a configuration whose defaults are set.
func (c Config) validate() error {
	var wrong []error
	if c.DataDir == "" {
		wrong = append(wrong, errors.New("DataDir is not set"))
	}
	if c.NodeID < 0 {
		wrong = append(wrong, fmt.Errorf("NodeID %d is negative", c.NodeID))
	}
	for _, l := range c.Kafka {
		if err := c.checkListener("Kafka.Listen", l.Listen); err != nil {
			wrong = append(wrong, err)
		}
		if err := checkAdvertise(l); err != nil {
			wrong = append(wrong, err)
		}
	}
	if c.HTTP != "" {
		if err := c.checkListener("HTTP", c.HTTP); err != nil {
			wrong = append(wrong, err)
		}
	}
	if !slices.Contains(observe.GroupDetails(), observe.GroupDetail(c.GroupMetrics)) {
		wrong = append(wrong, fmt.Errorf("GroupMetrics: %q is not off, group or partition", c.GroupMetrics))
	}
	wrong = append(wrong, c.checkFlight(), c.checkPostgres())
	if err := metastore.Check(c.MetaStore); err != nil {
		wrong = append(wrong, err)
	}
	if err := errors.Join(c.CheckSecurity(), c.checkConsole(), c.checkOrigins(), c.SQL.check(), c.checkLakeCatalog()); err != nil {
		wrong = append(wrong, err)
	}
	if err := errors.Join(c.CheckStreams(), c.CheckDiskless(), c.checkWALStore()); err != nil {
		wrong = append(wrong, err)
	}
	if _, err := topicconfig.Parse(c.TopicDefaults); err != nil {
		wrong = append(wrong, fmt.Errorf("TopicDefaults: %w", err))
	}
	for _, p := range c.TopicPatterns {
		if _, err := path.Match(p.Pattern, ""); err != nil {
			wrong = append(wrong, fmt.Errorf("TopicPatterns: pattern %q: %w", p.Pattern, err))
		}
		if _, err := topicconfig.Parse(p.Settings); err != nil {
			wrong = append(wrong, fmt.Errorf("TopicPatterns: pattern %q: %w", p.Pattern, err))
		}
	}
	return errors.Join(wrong...)
}

// checkAdvertise refuses an address that clients could not connect to.
func checkAdvertise(l Listener) error {
	if l.Advertise == "" {
		return nil
	}
	host, _, err := net.SplitHostPort(l.Advertise)
	if err == nil && isUnspecified(host) {
		err = fmt.Errorf("%s is not an address that a client can connect to", l.Advertise)
	}
	if err != nil {
		return fmt.Errorf("Kafka.Advertise: %w", err)
	}
	return nil
}

// isUnspecified reports whether a host stands for all addresses of the machine.
func isUnspecified(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "" || err == nil && ip.IsUnspecified()
}

// ExposedError says that a listener could be reached from other machines, and that clients are not authenticated.
type ExposedError struct {
	Setting string // of [Config]
	Address string
}

func (e *ExposedError) Error() string {
	return fmt.Sprintf("%s %s can be reached from other machines and does not authenticate: "+
		"listen on a loopback address, or allow it with InsecureListen", e.Setting, e.Address)
}

// checkListener refuses an address that does not parse, or that is not loopback unless it authenticates or that is allowed.
func (c Config) checkListener(setting, listener string) error {
	protocol, address, err := auth.SplitListener(listener)
	if err != nil {
		return fmt.Errorf("%s: %w", setting, err)
	}
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("%s: %w", setting, err)
	}
	if c.InsecureListen || c.Security.Authenticates(protocol) || isLoopback(host) {
		return nil
	}
	return &ExposedError{Setting: setting, Address: address}
}

// DefaultMaxPartitions is how many partitions a node holds by default. Each costs some KiB of memory, and a descriptor while it
// is written to.
const DefaultMaxPartitions = 10_000

// CheckStreams reports everything that is wrong with the settings of streams, by their names: invalid values, and caches
// that do not fit into MemoryLimit beside everything else.
func (c Config) CheckStreams() error { return c.streams().CheckStreams() }

// checkWALStore refuses a WAL store that no other node could recover from.
func (c Config) checkWALStore() error {
	mayHavePeers := c.Cluster.Enabled || c.MetaStore.URL != ""
	switch {
	case c.WALStore == "":
		return nil
	case c.Store != "" && streamhost.PublicURL(c.WALStore) == streamhost.PublicURL(c.Store):
		return errors.New("wal-store is the same as store: leave it out")
	case mayHavePeers && streamhost.IsLocalStore(c.WALStore) && !c.Cluster.SharedStore:
		return errors.New("wal-store is a directory, and a node takes over from another by reading its write-ahead log: " +
			"use a bucket, or add store.shared if it is the same directory on every node")
	}
	return nil
}

func (c Config) streams() streamhost.Config {
	return streamhost.Config{
		FS: c.FS, DataDir: c.DataDir, Store: c.Store, WALStore: c.WALStore, Streams: c.Streams,
		MemoryLimit: c.MemoryLimit, QueuedMaxRequestBytes: c.QueuedMaxRequestBytes, MaxUnsyncedBytes: c.MaxUnsyncedBytes,
	}
}
