package config

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/listener/broker"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/group/deadletter"
	"github.com/tidemark-io/tidemark/internal/service/group/grouphost"
	"github.com/tidemark-io/tidemark/internal/service/topic/hosting"
)

// Kind is the kind of a key's value.
type Kind string

// The kinds of values.
const (
	Dir      Kind = "DIR"
	File     Kind = "FILE"
	User     Kind = "NAME:PASSWORD"
	Address  Kind = "HOST:PORT"
	List     Kind = "HOST:PORT,..." // addresses; see [Definition.Kind]
	Choice   Kind = "choice"
	Bool     Kind = "bool"
	Number   Kind = "number"
	Text     Kind = "text"
	Size     Kind = "size"
	Duration Kind = "duration"
	Ratio    Kind = "ratio"
	URL      Kind = "URL"
)

// Definition describes one key. It is a value.
type Definition struct {
	// Key is the name in the file and of the flag.
	Key string
	// Env is the name of the environment variable.
	Env string
	// Kind is what the value is. A List is addresses separated by commas; as a flag it may be repeated, and in the file it may
	// be a YAML list.
	Kind Kind
	// Default is the default as [Loaded.Print] shows it.
	Default string
	// Choices are the words that a Choice may be.
	Choices []string
	// Doc says what the key does.
	Doc string
}

// TopicDefault is the key of the settings of topics that do not set them themselves: NAME=VALUE in a flag, which may be
// repeated; a list of NAME=VALUE separated by newlines or semicolons in the environment; a map or a list in the file.
const TopicDefault = "topic-default"

// Definitions returns every key but [TopicDefault], in the order in which they are printed. The caller owns the slice.
func Definitions() []Definition {
	out := make([]Definition, len(table))
	for i := range table {
		out[i] = table[i].Definition
		out[i].Choices = slices.Clone(out[i].Choices)
	}
	return out
}

// key is a row of the table: a definition and how its value gets into a Server and is shown.
type key struct {
	Definition
	set         func(s *Server, text string) error
	show        func(s *Server) string // with secrets hidden
	defaultText string                 // what set takes for the default
	secret      bool                   // the text may hold secrets
	// fill gives a zero field the default. It is nil where a zero field is the default already, or means off.
	fill func(s *Server)
	// describe gives the value, the default and the type in Kafka's form. It is nil for text.
	describe func(s Server) backend.ServerConfig
}

// table is every key. It is never changed.
var table = slices.Concat(serverKeys(), metaKeys(), etcdKeys(), securityKeys(), mirrorKeys(), consoleKeys(), sqlKeys(), clusterKeys(), brokerKeys(), networkKeys(), groupKeys(), transactionKeys(), logKeys(), cleanerKeys(), streamKeys(), lakeKeys())

func serverKeys() []key {
	return []key{
		textKey("data-dir", Dir, func(s *Server) *string { return &s.DataDir }, "tidemark-data",
			"The directory for logs and metadata."),
		hostKey("listen-host", func(s *Server) *string { return &s.ListenHost },
			"The host that replaces 127.0.0.1 in the defaults of kafka-listen, flight-listen and http-listen; 0.0.0.0 is all addresses."),
		kafkaAddressesKey("kafka-listen", func(l *Listener) *string { return &l.Listen }, DefaultKafkaListen, false,
			"Where Kafka clients connect, with SASL_SSL://, SSL:// or SASL_PLAINTEXT:// in front to secure it; port 0 picks a free one and prints it."),
		kafkaAddressesKey("kafka-advertise", func(l *Listener) *string { return &l.Advertise }, "", true,
			"The addresses to advertise to Kafka clients, one for each of kafka-listen, in the same order; without one, a client is "+
				"given the address that it connected to."),
		addressKey("flight-listen", func(s *Server) *string { return &s.Tables.Flight.Listen }, "127.0.0.1:9123", true,
			"Where Arrow Flight clients connect, or off."),
		addressKey("flight-advertise", func(s *Server) *string { return &s.Tables.Flight.Advertise }, "", true,
			"The address to advertise to Flight clients, by default flight-listen."),
		addressKey("postgres-listen", func(s *Server) *string { return &s.Tables.PostgresListen }, "127.0.0.1:9432", true,
			"Where PostgreSQL clients connect, or off; the default is secured or off as flight-listen is, and skipped if it is taken."),
		addressKey("http-listen", func(s *Server) *string { return &s.HTTP }, "127.0.0.1:9180", true,
			"Where health, metrics and the console are served, or off."),
		storeKey("store", "The object store of streams, a bucket or a directory, as a URL; tested at the start. By default "+
			"a directory under data-dir, created with the first stream.", func(s *Server) *string { return &s.Store }),
		storeKey("wal-store", "A faster object store for the write-ahead log alone, as a URL; rows are only as durable as it is until "+
			"their upload. By default the log is in store.", func(s *Server) *string { return &s.WALStore }),
		boolKey("insecure-listen", func(s *Server) *bool { return &s.InsecureListen },
			"Allow listeners that other machines can reach although clients are not authenticated."),
		choiceKey("log-level", func(s *Server) *string { return &s.LogLevel }, "info",
			[]string{"debug", "info", "warn", "error"}, "The lowest level of messages to log."),
		choiceKey("log-format", func(s *Server) *string { return &s.LogFormat }, "text", []string{"text", "json"},
			"The format of log messages."),
		sizeKey("memory-limit", func(s *Server) *int64 { return &s.MemoryLimit }, 0, 0, math.MaxInt64,
			"The memory to stay within, which buffers are sized by; GOMEMLIMIT overrides it. 0 is nine tenths of the container's limit, less what sql reserves."),
		numberKey("max-open-files", func(s *Server) *int { return &s.MaxOpenFiles }, 0, 0,
			"How many files to keep open that are not being written; 0 is half of what the process may open."),
		choiceKey("group-metrics", func(s *Server) *string { return &s.GroupMetrics }, "group",
			[]string{"off", "group", "partition"}, "How detailed the metrics of consumer groups are."),
		traceKey(),
		ratioKey("trace-sample-ratio", func(s *Server) *float64 { return &s.TraceSampleRatio }, 0.01,
			"The share of requests and flushes to trace, from 0 to 1; starts and new topics are always traced."),
		numberKey("max-partitions", func(s *Server) *int { return &s.MaxPartitions }, 10_000, 0,
			"How many partitions this server holds at most; 0 is no limit."),
		sizeKey("disk-reserve", func(s *Server) *int64 { return &s.DiskReserve }, automatic, 0, math.MaxInt64,
			"Refuse producers when less of the disk than this is free; -1 is 256MiB, or a twentieth of a small disk."),
	}
}

func brokerKeys() []key {
	kafka := broker.ServerSettings{}.WithDefaults()
	return []key{
		numberKey("node.id", func(s *Server) *int32 { return &s.NodeID }, 1, 0, "This server's id in its cluster.",
			zeroIsLiteral),
		disablingKey("auto.create.topics.enable", func(s *Server) *bool { return &s.DisableAutoCreateTopics },
			"Whether a topic is created when a client asks for one that does not exist."),
		disablingKey("auto.create.tables.enable", func(s *Server) *bool { return &s.Tables.DisableAutoCreate },
			"Whether a Flight write to a table that does not exist creates it."),
		disablingKey("delete.topic.enable", func(s *Server) *bool { return &s.DisableDeleteTopics },
			"Whether clients may delete topics."),
		numberKey("num.partitions", func(s *Server) *int32 { return &s.NumPartitions }, int64(kafka.NumPartitions), 1,
			"How many partitions a new topic gets by default."),
		numberKey("default.replication.factor", func(s *Server) *int16 { return &s.DefaultReplicationFactor }, int64(kafka.DefaultReplicationFactor), 1,
			"The replication factor that a new topic gets by default; 3 with meta-url."),
		sizeKey("message.max.bytes", func(s *Server) *int64 { return &s.MessageMaxBytes }, 1<<20+12, 0, math.MaxInt32,
			"The largest batch of a topic that does not set max.message.bytes; a topic-default of that name overrides this."),
		sizeKey("fetch.max.bytes", func(s *Server) *int32 { return &s.FetchMaxBytes }, int64(kafka.FetchMaxBytes), 1024, math.MaxInt32,
			"The largest response to a fetch."),
		numberKey("max.incremental.fetch.session.cache.slots", func(s *Server) *int { return &s.MaxIncrementalFetchSessions }, int64(kafka.MaxIncrementalFetchSessions), 0,
			"How many incremental fetch sessions to keep."),
	}
}

func networkKeys() []key {
	kafka := broker.ServerSettings{}.WithDefaults()
	return []key{
		sizeKey("socket.request.max.bytes", func(s *Server) *int32 { return &s.SocketRequestMaxBytes }, int64(kafka.SocketRequestMaxBytes), 1,
			math.MaxInt32, "The largest request to accept."),
		durationKey("connections.max.idle.ms", func(s *Server) *time.Duration { return &s.ConnectionsMaxIdle },
			kafka.ConnectionsMaxIdle, math.MinInt64, "How long an idle connection stays open; 0 or less is forever."),
		numberKey("max.connections", func(s *Server) *int { return &s.MaxConnections }, unlimited, 1,
			"How many connections may be open at once; 2147483647 stands for a quarter of the process's file descriptors."),
		numberKey("max.connections.per.ip", func(s *Server) *int { return &s.MaxConnectionsPerIP }, unlimited, 1,
			"How many connections one address may have open."),
		sizeKey("queued.max.request.bytes", func(s *Server) *int64 { return &s.QueuedMaxRequestBytes }, automatic, 1,
			math.MaxInt64, "How much memory requests in progress may take before reading from connections pauses; at least twice "+
				"socket.request.max.bytes; -1 is a quarter of memory-limit, at most 1GiB.",
			inForce(func(s Server) int64 { return s.ServerSettings.WithDefaults().QueuedMaxRequestBytes })),
	}
}

func groupKeys() []key {
	return []key{
		numberKey("offsets.topic.num.partitions", func(s *Server) *int32 { return &s.Groups.OffsetsPartitions }, grouphost.DefaultOffsetsPartitions, 1,
			"How many partitions __consumer_offsets is created with."),
		numberKey("offsets.retention.minutes", func(s *Server) *time.Duration { return &s.Groups.OffsetsRetention }, 7*24*60, 1,
			"How long the offsets of a group without members are kept.",
			countsOf(time.Minute)),
		durationKey("offsets.retention.check.interval.ms", func(s *Server) *time.Duration { return &s.Groups.OffsetsRetentionCheck },
			10*time.Minute, time.Millisecond, "How often to look for expired offsets."),
		numberKey("offset.metadata.max.bytes", func(s *Server) *int { return &s.Groups.OffsetMetadataMax }, 4096, 1,
			"The longest metadata text that a client may commit with an offset."),
		durationKey("group.initial.rebalance.delay.ms", func(s *Server) *time.Duration { return &s.Groups.InitialRebalanceDelay },
			grouphost.DefaultInitialRebalanceDelay, 0, "How long an empty group waits for more members after its first one joins."),
		durationKey("group.consumer.session.timeout.ms", func(s *Server) *time.Duration { return &s.Groups.ConsumerSessionTimeout },
			45*time.Second, time.Millisecond, "The session timeout in groups of the consumer protocol (group.protocol=consumer)."),
		durationKey("group.consumer.heartbeat.interval.ms", func(s *Server) *time.Duration { return &s.Groups.ConsumerHeartbeatInterval },
			5*time.Second, time.Millisecond, "The heartbeat interval in groups of the consumer protocol."),
		numberKey("group.consumer.max.size", func(s *Server) *int { return &s.Groups.ConsumerMaxSize }, unlimited, 1,
			"How many members a group of the consumer protocol may have."),
		durationKey("group.share.session.timeout.ms", func(s *Server) *time.Duration { return &s.Groups.ShareSessionTimeout },
			45*time.Second, time.Millisecond, "The session timeout in share groups."),
		durationKey("group.share.heartbeat.interval.ms", func(s *Server) *time.Duration { return &s.Groups.ShareHeartbeatInterval },
			5*time.Second, time.Millisecond, "The heartbeat interval in share groups."),
		durationKey("group.share.record.lock.duration.ms", func(s *Server) *time.Duration { return &s.Groups.ShareLockDuration },
			30*time.Second, time.Millisecond, "How long a member of a share group may hold a record."),
		numberKey("group.share.delivery.count.limit", func(s *Server) *int32 { return &s.Groups.ShareDeliveryLimit }, 5, 1,
			"How often a share group delivers a record before giving it up."),
		numberKey("group.share.partition.max.record.locks", func(s *Server) *int32 { return &s.Groups.ShareMaxLocks }, 2000, 1,
			"How many records of a partition a share group may hold at once."),
		deadLetterPrefixKey(),
		boolKey("errors.deadletterqueue.auto.create.topics.enable", func(s *Server) *bool { return &s.Groups.DeadLetters.AutoCreate },
			"Create a share group's dead-letter topic when the first record needs it."),
		durationKey("group.min.session.timeout.ms", func(s *Server) *time.Duration { return &s.Groups.MinSessionTimeout },
			6*time.Second, time.Millisecond, "The shortest session timeout that a member may ask for."),
		durationKey("group.max.session.timeout.ms", func(s *Server) *time.Duration { return &s.Groups.MaxSessionTimeout },
			30*time.Minute, time.Millisecond, "The longest session timeout that a member may ask for."),
		numberKey("group.max.size", func(s *Server) *int { return &s.Groups.MaxSize }, unlimited, 1,
			"How many members a group may have."),
	}
}

// deadLetterPrefixKey has a pointer for its field, since the empty prefix is not the default.
func deadLetterPrefixKey() key {
	inForce := func(s *Server) *string { return cmp.Or(s.Groups.DeadLetters.Prefix, new(deadletter.DefaultPrefix)) }
	k := newKey("errors.deadletterqueue.topic.name.prefix", Text, "How the name of a share group's dead-letter topic must begin; empty allows any name.",
		func(s *Server, text string) error {
			s.Groups.DeadLetters.Prefix = &text
			return nil
		}, func(s *Server) string { return *inForce(s) }, deadletter.DefaultPrefix)
	k.fill = func(s *Server) { s.Groups.DeadLetters.Prefix = inForce(s) }
	return k
}

func logKeys() []key {
	return []key{
		durationKey("log.retention.check.interval.ms", func(s *Server) *time.Duration { return &s.RetentionCheck },
			5*time.Minute, time.Millisecond, "How often to look for segments to delete."),
		durationKey("remote.log.manager.task.interval.ms", func(s *Server) *time.Duration { return &s.TierInterval },
			5*time.Second, time.Millisecond, "How often tiered topics are checked for segments to copy and to delete."),
		sizeKey("remote.log.manager.copy.max.bytes.per.second", func(s *Server) *int64 { return &s.TierCopyRate },
			0, 0, math.MaxInt64, "How fast segments may be copied to the object store; 0 is no limit.",
			inForce(func(s Server) int64 { return cmp.Or(s.TierCopyRate, math.MaxInt64) })),
		durationKey("log.initial.task.delay.ms", func(s *Server) *time.Duration { return &s.InitialTaskDelay },
			30*time.Second, 0, "How long after the start retention and the expiry of producers first run.",
			zeroIsLiteral),
		durationKey("log.flush.offset.checkpoint.interval.ms",
			func(s *Server) *time.Duration { return &s.RecoveryPointCheckpoint }, hosting.RecoveryPointInterval, time.Millisecond,
			"How often to checkpoint how far each log is known to be on disk."),
		durationKey("log.flush.start.offset.checkpoint.interval.ms",
			func(s *Server) *time.Duration { return &s.LogStartCheckpoint }, hosting.LogStartInterval, time.Millisecond,
			"How often to checkpoint where each log starts."),
		durationKey("replica.high.watermark.checkpoint.interval.ms",
			func(s *Server) *time.Duration { return &s.HighWatermarkCheckpoint }, hosting.WatermarkInterval, time.Millisecond,
			"How often to checkpoint high watermarks."),
		durationKey("writer.ttl", func(s *Server) *time.Duration { return &s.Tables.WriterTTL },
			logtablet.DefaultWriterTTL, time.Millisecond, "How long a table or object topic remembers an idempotent writer after its last batch."),
		durationKey("lake.snapshot_retention", func(s *Server) *time.Duration { return &s.Tables.LakeSnapshotRetention },
			time.Hour, time.Millisecond, "How long engines can read an Iceberg snapshot after a newer one was committed."),
		sizeKey("ingest.retention_hold_bytes", func(s *Server) *int64 { return &s.IngestHoldBytes },
			automatic, 0, math.MaxInt64,
			"How much of each partition retention by age and compaction keep for an ingestion that has not stored it; -1 is no limit."),
		durationKey("producer.id.expiration.ms", func(s *Server) *time.Duration { return &s.ProducerExpiry },
			24*time.Hour, time.Millisecond, "How long an idempotent producer is remembered after its last batch.",
			describedAs(topicconfig.Int)),
		durationKey("producer.id.expiration.check.interval.ms",
			func(s *Server) *time.Duration { return &s.ProducerCheck }, 10*time.Minute, time.Millisecond,
			"How often to look for expired idempotent producers."),
		numberKey("num.recovery.threads.per.data.dir", func(s *Server) *int { return &s.RecoveryThreads }, 2, 1,
			"How many logs to open at once at the start and to close at once at the stop."),
	}
}

// envName is the name of a key in the environment.
func envName(name string) string {
	return envPrefix + strings.ToUpper(strings.NewReplacer("-", "_", ".", "_").Replace(name))
}

const envPrefix = "TIDEMARK_"

func newKey(name string, kind Kind, doc string, set func(*Server, string) error, show func(*Server) string, def string) key {
	var s Server
	_ = set(&s, def) // a default that does not parse is a bug in the table; TestEveryDefaultIsLegal rules it out
	return key{
		Definition:  Definition{Key: name, Env: envName(name), Kind: kind, Default: show(&s), Doc: doc},
		set:         set,
		show:        show,
		defaultText: def,
	}
}

func textKey(name string, kind Kind, field func(*Server) *string, def, doc string) key {
	return newKey(name, kind, doc, func(s *Server, text string) error {
		*field(s) = text
		if text == "" {
			return errors.New("expected some text")
		}
		return nil
	}, func(s *Server) string { return *field(s) }, def)
}

// storeKey is a URL that may hold secrets.
func storeKey(name, doc string, field func(*Server) *string) key {
	k := newKey(name, URL, doc,
		func(s *Server, text string) error {
			*field(s) = text
			if text != "" && !strings.Contains(text, "://") {
				return errors.New("expected a URL, such as s3://bucket or file:///path")
			}
			return nil
		}, func(s *Server) string { return hideInURL(*field(s)) }, "")
	k.secret = true
	return k
}

// traceKey is a URL that may hold secrets.
func traceKey() key {
	k := newKey("trace-endpoint", URL, "Where to send traces: an OpenTelemetry receiver (OTLP over HTTP), as a URL; by default "+
		"OTEL_EXPORTER_OTLP_ENDPOINT, if that is set.",
		func(s *Server, text string) error {
			s.TraceEndpoint = text
			if text != "" && !isHTTPURL(text) {
				return errors.New("expected a URL, such as http://127.0.0.1:4318")
			}
			return nil
		}, func(s *Server) string { return hideInURL(s.TraceEndpoint) }, "")
	k.secret = true
	return k
}

// addressKey is HOST:PORT or, if that is allowed, empty, which may be written as off.
func addressKey(name string, field func(*Server) *string, def string, optional bool, doc string) key {
	return newKey(name, Address, doc, func(s *Server, text string) error {
		if optional && (text == "" || text == "off") {
			*field(s) = ""
			return nil
		}
		*field(s) = text
		return checkListener(text)
	}, func(s *Server) string { return *field(s) }, def)
}

// kafkaAddressesKey is a list of addresses separated by commas, one for each Kafka listener. If it may be empty, so may each of them, or be off.
func kafkaAddressesKey(name string, field func(*Listener) *string, def string, optional bool, doc string) key {
	return newKey(name, List, doc, func(s *Server, text string) error {
		if optional && (text == "" || text == "off") {
			return nil
		}
		items, err := splitAddresses(text, optional)
		if err != nil {
			return err
		}
		for i, item := range items {
			if optional && (item == "" || item == "off") {
				items[i] = ""
			} else if err := checkListener(item); err != nil {
				return err
			}
			if i == len(s.Kafka) {
				s.Kafka = append(s.Kafka, Listener{})
			}
			*field(&s.Kafka[i]) = items[i]
		}
		return checkDifferent(items)
	}, func(s *Server) string {
		items := make([]string, len(s.Kafka))
		for i := range s.Kafka {
			items[i] = *field(&s.Kafka[i])
		}
		return strings.TrimRight(strings.Join(items, ","), ",")
	}, def)
}

// splitAddresses splits a list of addresses. They go by position, so one that is left out between commas keeps its place: as off
// if they are optional, and otherwise as an error.
func splitAddresses(text string, optional bool) ([]string, error) {
	parts := strings.Split(text, ",")
	for i, part := range parts {
		if strings.TrimSpace(part) != "" {
			continue
		}
		if !optional {
			return nil, checkListener("")
		}
		parts[i] = "off"
	}
	return cmdline.Words.Split(strings.Join(parts, ","))
}

// checkDifferent refuses a repeated address, unless it is empty or its port is 0.
func checkDifferent(addresses []string) error {
	for i, a := range addresses {
		if a != "" && !strings.HasSuffix(a, ":0") && slices.Contains(addresses[:i], a) {
			return fmt.Errorf("%s is named twice", a)
		}
	}
	return nil
}

func choiceKey(name string, field func(*Server) *string, def string, words []string, doc string) key {
	k := newKey(name, Choice, doc, func(s *Server, text string) error {
		*field(s) = text
		if !slices.Contains(words, text) {
			return fmt.Errorf("expected one of %s", strings.Join(words, ", "))
		}
		return nil
	}, func(s *Server) string { return *field(s) }, def)
	k.Choices = words
	k.fill = func(s *Server) { *field(s) = cmp.Or(*field(s), def) }
	return k
}

// listKey is text that holds several items.
func listKey(name string, field func(*Server) *[]string, split func(string) []string, separator, doc string) key {
	return newKey(name, Text, doc, func(s *Server, text string) error {
		*field(s) = split(text)
		if text == "" {
			return errors.New("expected some text")
		}
		return nil
	}, func(s *Server) string { return strings.Join(*field(s), separator) }, "")
}

// boolKey is a switch that is off by default.
func boolKey(name string, field func(*Server) *bool, doc string) key {
	return switchKey(name, field, false, doc)
}

// disablingKey is a switch that is on by default. Its field says that it is off.
func disablingKey(name string, disabled func(*Server) *bool, doc string) key {
	return switchKey(name, disabled, true, doc)
}

func switchKey(name string, differs func(*Server) *bool, def bool, doc string) key {
	k := newKey(name, Bool, doc, func(s *Server, text string) error {
		text = strings.ToLower(text)
		if text != "true" && text != "false" {
			return errors.New("expected true or false")
		}
		*differs(s) = text != strconv.FormatBool(def)
		return nil
	}, func(s *Server) string { return strconv.FormatBool(*differs(s) != def) }, strconv.FormatBool(def))
	k.describe = func(s Server) backend.ServerConfig {
		return backend.ServerConfig{Value: k.show(&s), Default: k.Default, Type: topicconfig.Boolean}
	}
	return k
}
