package broker

import (
	"context"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/listenerapi"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/producerapi"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/trafficapi"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

// Options are the settings of a [Server]. Zero values take the defaults; where a default is Kafka's, the field names
// Kafka's setting.
type Options struct {
	ServerSettings

	// Backend is the node. It must be set.
	Backend backend.Backend

	// Groups is the group coordinator. If it is nil, groups have no coordinator.
	Groups backend.Groups

	// GroupConfigs holds the settings of single groups. If it is nil, groups have none.
	GroupConfigs backend.GroupConfigs

	// Transactions is the transaction coordinator. If it is nil, transactions have no coordinator.
	Transactions backend.Transactions

	// Shares serves share groups. If it is nil, their records cannot be fetched.
	Shares *Shares

	// CheckSchemas checks the batches of topics with schema validation. If it is nil, those topics take no records.
	CheckSchemas SchemaCheck

	// Mirrors executes requests about mirrors. If it is nil, there are none.
	Mirrors MirrorHandler

	// Jobs lists the background jobs. If it is nil, such requests are ignored.
	Jobs JobHandler

	// Moves executes requests that move topics to object storage. If it is nil, topics cannot be moved.
	Moves MoveHandler

	// PlanTopic returns a requested topic as the backend would create it, or why it would refuse to. It changes nothing. If it is
	// nil, topics are created as they are requested.
	PlanTopic func(backend.CreateTopic) (backend.CreateTopic, error)

	// Listeners are the node's other listeners, which any client may ask for. Their field Kafka is ignored.
	Listeners listenerapi.Listeners

	// SlowProducers returns the producers of a topic that their small batches hold up on this node. It may be nil.
	SlowProducers func(topic string) []producerapi.Slow

	// SlowConsumers returns the consumers of a group that their commits hold up on this node. It may be nil.
	SlowConsumers func(group string) []producerapi.SlowConsumer

	// ZoneTraffic returns the records that cross between this node's zone and others. It may be nil.
	ZoneTraffic func(backend.Topics, []backend.Node) []trafficapi.Flow

	// Relay serves consumers the object topics that other nodes lead. If it is nil, only leaders serve them.
	Relay Relay

	// Forwarder carries batches to other nodes for [backend.ZoneWrites]. It is nil on a node without peers, and needs Relay.
	Forwarder Forwarder

	// ConnectPeer opens a connection to a live node, which the caller closes. With [backend.ZoneWrites], share consumers need it.
	ConnectPeer func(ctx context.Context, node int32) (PeerConn, error)

	// Policy stores users, ACLs and quotas. If it is nil, there are none.
	Policy backend.Policy

	// OwnedJobs names the jobs that would stop if a user were deleted. It may be nil.
	OwnedJobs func(ctx context.Context, principal string) ([]string, error)

	// IsSuperUser reports whether a principal is exempt from ACLs, for lists of users. It may be nil.
	IsSuperUser func(principal string) bool

	// EnforcesACLs says that some listener of the node does. Otherwise the ACL APIs answer SECURITY_DISABLED.
	EnforcesACLs bool

	// Quotas throttles clients. If it is nil, none is throttled.
	Quotas *quota.Limiter

	// Events receives what happens; unset functions are not called.
	Events backend.Events

	// QueuedMaxRequests is how many requests of one connection may wait for their answers to be written; at that number
	// the connection is not read. From 16 to 64; the default is 32. (Kafka's queued.max.requests is for all connections.)
	QueuedMaxRequests int

	// QueuedMaxResponseBytes is how many bytes of answers may wait on one connection before it is no longer read. The answer
	// that exceeds the limit is still accepted. The default is 1 MiB.
	QueuedMaxResponseBytes int

	// RequestReadTimeout is how long the rest of a request may take after its first byte; each MiB of the request adds a
	// thirtieth. At most a third of it may pass without any bytes. The default is 30 s. Kafka has no such limit.
	RequestReadTimeout time.Duration

	// ResponseWriteTimeout is how long a client may read nothing of a response that is being written to it. The default
	// is 30 s. Kafka has no such limit.
	ResponseWriteTimeout time.Duration

	// Cluster is nil on a node without peers.
	Cluster backend.Cluster

	// Details fills in [backend.RequestDone.Topics] and [backend.RequestDone.ErrorCode], which costs a walk through each request and answer.
	Details bool
}

// ServerSettings are the part of [Options] that the server's configuration sets.
type ServerSettings struct {
	// SocketRequestMaxBytes is the largest frame taken, without its size prefix (socket.request.max.bytes). The default
	// is 100 MiB.
	SocketRequestMaxBytes int32

	// QueuedMaxRequestBytes bounds the memory of the requests of all connections that are being read, decoded and
	// executed (queued.max.request.bytes). A request of up to 4 KiB is in the buffer of its connection and does not count. A
	// larger one takes its share as its bytes arrive: 32 KiB at first, then up to four times what has arrived, but at most
	// 256 KiB ahead of it; memory is used only for bytes that have arrived. The share is given back when the handler no
	// longer needs the bytes; a connection has one such request at a time. A request that finds no room waits in line, unread;
	// meanwhile requests whose bytes come too slowly are cut off after a thirtieth of RequestReadTimeout. In each of the parts
	// below one request may exceed the limit, so that those that have begun can end.
	//
	// It is divided so that no kind of request can keep out another: half is for requests above 2 MiB, of any API; an eighth
	// each for smaller Produce requests, smaller requests of all other APIs, decoded Produce requests, and other decoded
	// requests. A request that would take more than its part when decoded runs alone, or is refused if it also names much more than
	// the topics and partitions that exist. At most a sixteenth is kept in buffers
	// between requests. The default is 256 MiB, or twice SocketRequestMaxBytes if that is larger; Kafka's is no limit.
	QueuedMaxRequestBytes int64

	// ConnectionsMaxIdle is after how long an idle connection is closed (connections.max.idle.ms). No fetch is parked for
	// longer either. The default is 10 min; negative is forever.
	ConnectionsMaxIdle time.Duration

	// MaxConnections and MaxConnectionsPerIP bound how many connections are open at a time (max.connections,
	// max.connections.per.ip). 0 is no limit, as in Kafka. A connection above a limit is closed at once; on a secured
	// listener it counts, and is closed, when it logs in. Nodes that prove their identity are exempt. Values that
	// administrators set while the server runs ([backend.NodeConfigs]) override these.
	MaxConnections, MaxConnectionsPerIP int

	// NumPartitions is the partition count of topics that are created without one (num.partitions). The default is 1.
	NumPartitions int32

	// DefaultReplicationFactor is the replica count of topics that are created without one (default.replication.factor). The
	// default is 1.
	DefaultReplicationFactor int16

	// DisableAutoCreateTopics refuses to create a topic when a client asks for its metadata (the opposite of
	// auto.create.topics.enable).
	DisableAutoCreateTopics bool

	// DisableDeleteTopics refuses DeleteTopics (the opposite of delete.topic.enable).
	DisableDeleteTopics bool

	// FetchMaxBytes bounds the records of one fetch response (fetch.max.bytes), except for a first batch that is larger. The
	// default is 55 MiB.
	FetchMaxBytes int32

	// MaxIncrementalFetchSessions is how many fetch sessions are kept (max.incremental.fetch.session.cache.slots). The
	// default is 1000; negative is none.
	MaxIncrementalFetchSessions int
}

// WithDefaults replaces zero values by the defaults.
func (s ServerSettings) WithDefaults() ServerSettings {
	setDefault(&s.SocketRequestMaxBytes, 100<<20)
	setDefault(&s.QueuedMaxRequestBytes, max(256<<20, 2*int64(s.SocketRequestMaxBytes)))
	setDefault(&s.ConnectionsMaxIdle, 10*time.Minute)
	setDefault(&s.NumPartitions, 1)
	setDefault(&s.DefaultReplicationFactor, 1)
	setDefault(&s.FetchMaxBytes, 55<<20)
	setDefault(&s.MaxIncrementalFetchSessions, 1000)
	return s
}

// forever is a time that is never reached, and can still be added to a clock.
const forever = 100 * 365 * 24 * time.Hour

func (o Options) withDefaults() Options {
	o.ServerSettings = o.WithDefaults()
	if o.ConnectionsMaxIdle < 0 || o.ConnectionsMaxIdle > forever {
		o.ConnectionsMaxIdle = forever
	}
	setDefault(&o.QueuedMaxRequests, 32)
	setDefault(&o.QueuedMaxResponseBytes, 1<<20)
	setDefault(&o.RequestReadTimeout, 30*time.Second)
	setDefault(&o.ResponseWriteTimeout, 30*time.Second)
	if o.Groups == nil {
		o.Groups = noGroups{}
	}
	if o.Policy == nil {
		o.Policy = noPolicy{}
	}
	o.Events = o.Events.WithDefaults()
	return o
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// validate reports every option that is out of range, after the defaults are set.
func (o Options) validate() error {
	rules := []struct {
		ok   bool
		text string
	}{
		{o.Backend != nil, "Backend is not set"},
		{o.Forwarder == nil || o.Relay != nil, "Forwarder is set without Relay"},
		{o.SocketRequestMaxBytes > 0, "SocketRequestMaxBytes is negative"},
		{o.QueuedMaxRequestBytes >= 2*int64(o.SocketRequestMaxBytes), "QueuedMaxRequestBytes is less than twice SocketRequestMaxBytes"},
		{o.QueuedMaxRequests >= 16 && o.QueuedMaxRequests <= 64, "QueuedMaxRequests is not in [16, 64]"},
		{o.QueuedMaxResponseBytes > 0, "QueuedMaxResponseBytes is negative"},
		{o.RequestReadTimeout > 0, "RequestReadTimeout is negative"},
		{o.ResponseWriteTimeout > 0, "ResponseWriteTimeout is negative"},
		{o.MaxConnections >= 0, "MaxConnections is negative"},
		{o.MaxConnectionsPerIP >= 0, "MaxConnectionsPerIP is negative"},
		{o.NumPartitions > 0, "NumPartitions is negative"},
		{o.DefaultReplicationFactor > 0, "DefaultReplicationFactor is negative"},
		{o.FetchMaxBytes >= 0, "FetchMaxBytes is negative"},
	}
	var wrong []string
	for _, r := range rules {
		if !r.ok {
			wrong = append(wrong, r.text)
		}
	}
	if wrong != nil {
		return fmt.Errorf("broker options: %q", wrong)
	}
	return nil
}
