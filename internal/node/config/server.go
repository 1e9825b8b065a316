package config

import (
	"cmp"
	"io"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/listener/broker"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/internal/service/cluster"
	"github.com/tidemark-io/tidemark/internal/service/group/grouphost"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/internal/service/topic/cleaner"
	"github.com/tidemark-io/tidemark/internal/service/topic/hosting"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
	"github.com/tidemark-io/tidemark/vfs"
)

// Server is the configuration of one server, which node.Open takes. Each key of the table sets one field, and the table has its
// default and its meaning. The subsystems get their parts as they are.
//
// A zero field stands for the default, so a program or a test sets only what it needs. For that, a switch that is on by default has
// a field that disables it, and a number that was set to 0 holds [None]. Only these are zero as they stand: DataDir, which must be set,
// NodeID, InitialTaskDelay, and the addresses of all listeners but Kafka's, which are then off.
type Server struct {
	// DataDir holds the partitions and the metadata log, in Kafka's layout of a log.dir. It is created if it does not exist.
	DataDir string
	// NodeID is written into a new data directory and must not change after.
	NodeID int32
	Rack   string

	// Kafka is where Kafka clients connect. A client is given the address of the listener that it connected to, so internal and
	// external clients can each have one that they can reach.
	Kafka          []Listener
	HTTP           string
	HTTPOrigins    []string
	InsecureListen bool
	// ListenHost is for the caller of [Load] to put into the listeners whose source is the default.
	ListenHost string

	Security     security.Config
	MirrorSecret string
	ExportUsers  bool

	broker.ServerSettings
	hosting.LogSettings
	// MaxPartitions limits new partitions. Existing ones are always opened.
	MaxPartitions int

	// TopicDefaults are settings that every topic has unless it sets them itself, by Kafka's names. TopicPatterns are the
	// same for topics whose names match; a later one wins over an earlier one.
	TopicDefaults   map[string]string
	TopicPatterns   []topicview.TopicPattern
	MessageMaxBytes int64

	Cleaner      cleaner.Config
	Groups       grouphost.GroupConfig
	Transactions grouphost.TxnConfig
	TierInterval time.Duration
	TierCopyRate int64

	// MetaStore is where the metadata log is when Meta is nil. Its zero value is a file in DataDir.
	MetaStore metastore.MetaStore
	Cluster   cluster.Config
	Diskless  bool

	EtcdVoters          []EtcdVoter // by id; if there are any, MetaStore names them
	EtcdDir             string
	EtcdElectionTimeout time.Duration

	// Store and WALStore are buckets, as in package objstore/cloud, or directories, as paths or file:// URLs. They may hold secrets.
	Store, WALStore string
	Streams         streamhost.StreamConfig
	Tables          Tables
	SQL             SQL
	Console         Console
	IngestHoldBytes int64

	// MemoryLimit sizes buffers and caches; 0 is no limit. The node does not set the Go runtime's limit.
	MemoryLimit int64

	LogLevel, LogFormat string // for the caller to make Log from
	GroupMetrics        string
	TraceEndpoint       string
	TraceSampleRatio    float64

	// No key sets the fields below.

	// ClusterID is the cluster's id in a new data directory; empty generates one. In an existing directory it must be
	// empty or the directory's own.
	ClusterID string
	// MaxPendingConnections bounds, for each of the Flight, PostgreSQL and HTTP listeners, the connections that have not logged in.
	// On HTTP idle ones count too. 0 is 1024.
	MaxPendingConnections int
	// JournalFrom is partition.JournalOptions.From, for tests.
	JournalFrom int
	// TailsAtOnce is hosting.Options.TailsAtOnce, for tests.
	TailsAtOnce bool
	// FS is the file system that DataDir is on; nil is the real one.
	FS vfs.FS
	// Now is the machine's clock; nil is time.Now. While it differs from the object store's and the other nodes', the node goes by theirs.
	Now func() time.Time
	// Meta is the store of the metadata log; the node does not close it. Nil is what MetaStore names.
	Meta meta.Backend
	// Log receives messages for people; nil discards them.
	Log *slog.Logger
	// LevelVar is the level of Log, so that it can be changed over HTTP; nil: it cannot be.
	LevelVar *slog.LevelVar
	// Progress is called as start-up and closing advance, with the phase, how many of its steps are done, and how many there
	// are, 0 for a phase without steps. It may be called by several goroutines at once, must be quick and must not call the
	// node. Nil is not called.
	Progress func(phase string, done, total int)
	// Version says what is running, for metrics and the log.
	Version string
}

// Listener is an address to listen on, and the address that it advertises.
type Listener struct {
	Listen    string // HOST:PORT; without a host or with 0.0.0.0 or [::] it is every address of the machine
	Advertise string // HOST:PORT, perhaps after a protocol; empty: the address that the client has connected to. Port 0: the bound one
}

// Console configures the web console on the HTTP listener. By default it is served to users who log in, and to callers on
// this machine if HTTP is on loopback and no listener has access control.
type Console struct {
	// Disabled leaves only the status page.
	Disabled bool
	// Hosts are host names at which anyone may use the console without a login.
	Hosts []string
}

// SQL configures the child processes that answer SQL beyond simple selections. They start on demand, and by default only if
// Flight and the console are on loopback.
type SQL struct {
	// Disabled starts none. In a cluster, statements then go to the workers of another node.
	Disabled bool
	// Remote [sql] starts them also if other machines can send statements.
	Remote bool
	// Python [sql-python] is the path of the interpreter, or its name in PATH. The default stands for that of
	// `tidemark sql install`, if there is one.
	Python string
	// Workers [sql-workers] bounds the processes.
	Workers int
	// Memory [sql-memory] bounds the bytes of each, beside [Server.MemoryLimit].
	Memory int64
	// TotalMemory bounds the resident bytes of this process and all workers together, on Linux; 0 is no bound. Above it, the
	// largest statement fails.
	TotalMemory int64
	// Timeout [sql-timeout] bounds a statement.
	Timeout time.Duration
}

// Tables configures tables and their Arrow Flight listener.
type Tables struct {
	// Flight is where Flight clients connect. An empty Listen means no listener.
	Flight Listener
	// FlightOptional turns a failure to listen into a warning.
	FlightOptional bool
	// PostgresListen is where PostgreSQL clients connect. Empty means no listener.
	PostgresListen string
	// PostgresOptional lets the node start without that listener if it cannot be opened.
	PostgresOptional bool
	// DisablePostgresSemantics gives its statements DuckDB's meaning, unless a session sets postgres_semantics.
	DisablePostgresSemantics bool
	// DisableAutoCreate is the opposite of [auto.create.tables.enable].
	DisableAutoCreate bool
	// WriterTTL [writer.ttl] is how long a bucket remembers an idle idempotent writer.
	WriterTTL time.Duration
	// LakeCatalog [lake-catalog] is the URL of an external Iceberg REST catalog to publish to, or empty.
	LakeCatalog string
	// LakeRole [lake-role] is the ARN of the role whose credentials the Iceberg catalog vends, or empty.
	LakeRole string
	// LakeSnapshotRetention [lake.snapshot_retention] is how long an Iceberg snapshot is kept once there is a newer one.
	LakeSnapshotRetention time.Duration
}

// DefaultKafkaListen is the default of kafka-listen.
const DefaultKafkaListen = "127.0.0.1:9092"

// WithDefaults returns s with the defaults in place of zero fields.
func (s Server) WithDefaults() Server {
	s.Kafka = slices.Clone(s.Kafka)
	if len(s.Kafka) == 0 {
		s.Kafka = []Listener{{}}
	}
	for i := range s.Kafka {
		s.Kafka[i].Listen = cmp.Or(s.Kafka[i].Listen, DefaultKafkaListen)
	}
	s.Cluster.Enabled = s.Cluster.Enabled || s.MetaStore.URL != ""
	if s.Cluster.Enabled {
		s.DefaultReplicationFactor = cmp.Or(s.DefaultReplicationFactor, cluster.DefaultReplicationFactor)
	}
	for _, k := range table {
		if k.fill != nil {
			k.fill(&s)
		}
	}
	s.MaxUnsyncedBytes = s.StreamHost().UnsyncedBudget()
	if s.FS == nil {
		s.FS = vfs.OS()
	}
	if s.Progress == nil {
		s.Progress = func(string, int, int) {}
	}
	if s.Now == nil {
		s.Now = time.Now
	}
	if s.Log == nil {
		s.Log = slog.New(slog.NewTextHandler(io.Discard, nil))
	}
	return s
}

// KafkaListen returns the addresses of kafka-listen. The caller owns the slice.
func (s Server) KafkaListen() (addresses []string) {
	for _, l := range s.Kafka {
		if l.Listen != "" {
			addresses = append(addresses, l.Listen)
		}
	}
	return addresses
}

// Protocols returns the protocol of every listener.
func (s Server) Protocols() (all []auth.Protocol) {
	for _, listener := range append(s.KafkaListen(), s.HTTP, s.Tables.Flight.Listen, s.Tables.PostgresListen) {
		if listener != "" {
			all = append(all, auth.ProtocolOf(listener))
		}
	}
	return all
}

// CheckSecurity reports security settings that are wrong, or that no listener uses. It reads no file.
func (s Server) CheckSecurity() error { return s.Security.Validate(s.Protocols()) }

// AllTopicDefaults returns TopicDefaults, with message.max.bytes unless they override it. The caller owns the map.
func (s Server) AllTopicDefaults() map[string]string {
	defaults := map[string]string{"max.message.bytes": find("message.max.bytes").describe(s).Value}
	maps.Copy(defaults, s.TopicDefaults)
	return defaults
}

// StreamHost returns what streams depend on.
func (s Server) StreamHost() streamhost.Config {
	return streamhost.Config{
		FS: s.FS, DataDir: s.DataDir, Store: s.Store, WALStore: s.WALStore, Streams: s.Streams,
		MemoryLimit: s.MemoryLimit, QueuedMaxRequestBytes: s.QueuedMaxRequestBytes, MaxUnsyncedBytes: s.MaxUnsyncedBytes,
	}
}
