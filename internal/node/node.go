package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/clock"
	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/job/capture"
	"github.com/tidemark-io/tidemark/internal/job/ingest"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/job/lake/lakehost"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/job/topicmove"
	"github.com/tidemark-io/tidemark/internal/job/view"
	"github.com/tidemark-io/tidemark/internal/listener/admin"
	"github.com/tidemark-io/tidemark/internal/listener/broker"
	"github.com/tidemark-io/tidemark/internal/listener/broker/smallbatch"
	"github.com/tidemark-io/tidemark/internal/listener/console"
	"github.com/tidemark-io/tidemark/internal/listener/console/history"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver"
	"github.com/tidemark-io/tidemark/internal/listener/httpapi/tokens"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/cluster"
	"github.com/tidemark-io/tidemark/internal/service/cluster/peer"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/group/grouphost"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/reconcile"
	"github.com/tidemark-io/tidemark/internal/service/registry"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/internal/service/topic/hosting"
	"github.com/tidemark-io/tidemark/internal/service/topic/objecttopic"
	"github.com/tidemark-io/tidemark/internal/service/topic/relay"
	"github.com/tidemark-io/tidemark/internal/service/topic/tier"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicadmin"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
	"github.com/tidemark-io/tidemark/vfs"
)

// Node is a running server. Make one with [Open] and end it with [Node.Close]. All methods are safe for concurrent use.
type Node struct {
	config Config
	log    *slog.Logger
	env    *service.Env
	status *status
	clock  *clock.Clock // config.Now is its Now
	began  time.Time
	memory memplan.Plan

	// In the order in which they are opened; each is closed before those above it.
	data        *datadir.Dir
	security    *security.Service
	admin       *admin.Server
	httpGate    *security.Gate // nil without an HTTP listener
	dataAPI     *admin.DataAPI // likewise
	icebergAPI  *admin.API
	console     *console.Console // nil if nobody may use it
	clusterID   string
	meta        *meta.Log
	catalog     *topicview.Catalog
	producerIDs *metastore.ProducerIDs
	member      *meta.Member
	reconciler  *reconcile.Reconciler
	clustered   bool // partitions and buckets are placed by the controller
	peers       *peer.Client
	cluster     *cluster.Member // nil unless clustered
	streams     *streamhost.Host
	schemas     *registry.Registry
	registryAPI *admin.API
	tables      *tablecatalog.Catalog
	tablets     *tablethost.Host
	lakes       *lakehost.Host
	partitions  *hosting.Set
	tier        *tier.Manager
	topics      *topicadmin.Admin
	groups      *grouphost.Host
	txns        *grouphost.TxnHost

	broker       *broker.Server
	jobs         *jobs.Lister
	mirrors      mirrors
	moves        *topicmove.Host
	history      *history.History
	relay        *relay.Relay
	smallBatches *smallbatch.Watch
	shown        shown
	groupDetail  observe.DetailVar // of the metrics

	kafka    kafkaListeners
	httpAddr net.Addr

	tableService     *tableservice.Service
	sql              *sqlserver.Server
	remoteSQL        *sqlserver.Server // for HTTP requests from other machines
	sqlWorkers       *sqlpool.Pool     // nil if they are off
	flightPeers      *flightserver.Peers
	ingestions       *ingest.Service
	captures         *capture.Service
	views            *view.Service
	tokens           *tokens.Service
	rebuilds         *rebuild.Service
	flightAddr       net.Addr
	flightAdvertised string
	postgresAddr     net.Addr
	objectTopics     *objecttopic.Host

	// clockedStreams is streams for the clock, which an engine may check before that field is set.
	clockedStreams atomic.Pointer[streamhost.Host]

	closers []closer // in the order of opening

	failure struct {
		sync.Mutex
		err  error
		done chan struct{} // closed when the node has failed or is closed
		once sync.Once
	}
	closing struct {
		once sync.Once
		done chan struct{}
		err  error
	}
}

// closer undoes one step of start-up.
type closer struct {
	name  string
	close func(ctx context.Context) error
}

// ErrClosed is returned by [Node.Err] after [Node.Close], and is the cause of contexts that the close cancelled.
var ErrClosed = service.ErrClosed

// Open starts a node and returns when clients are served. It takes as long as recovery takes; the HTTP listener answers
// meanwhile. When ctx ends first, everything that was opened is closed again and the error is ctx's.
//
// Errors to match: [*ExposedError], [*datadir.MetadataLostError], [*datadir.IdentityError], vfs.ErrLocked when another process is using
// the data directory, and the errors of package meta about its files.
func Open(ctx context.Context, c Config) (*Node, error) {
	paced := vfs.NewPacedOS()
	if c.FS == nil {
		c.FS = paced
	}
	c = c.WithDefaults()
	if err := validate(c); err != nil {
		return nil, fmt.Errorf("node: %w", err)
	}
	n := newNode(c)
	n.undo("paced deletions", func(context.Context) error {
		paced.Close()
		return nil
	})
	if err := n.open(ctx); err != nil {
		cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTime)
		defer cancel()
		return nil, errors.Join(err, n.Close(cleanup))
	}
	return n, nil
}

// abortTime is how long a failed start may take to close what it had opened.
const abortTime = 10 * time.Second

func newNode(c Config) *Node {
	n := &Node{
		config: c, log: c.Log, env: service.NewEnv(c.NodeID, c.Log, c.Version), status: &status{node: c.NodeID, progress: c.Progress},
		catalog: topicview.New(c.NodeID, topicDefaults(c), c.TopicPatterns), history: history.New(), memory: memplan.New(c.MemoryLimit),
	}
	n.began, n.status.overview = c.Now(), n.overview
	n.groupDetail.Set(observe.GroupDetail(c.GroupMetrics))
	n.clock = clock.New(c.Now, n.otherClocks)
	n.config.Now = n.clock.Now
	n.env.Clock, n.env.Now, n.env.Fail = n.clock, n.clock.Now, n.fail
	n.env.Metrics.PartitionsLimit.Set(float64(max(c.MaxPartitions, 0)))
	n.failure.done = make(chan struct{})
	n.closing.done = make(chan struct{})
	return n
}

// open runs the steps of start-up. Each one that succeeds adds its undo to n.closers.
func (n *Node) open(ctx context.Context) error {
	if err := n.openTraces(); err != nil {
		return fmt.Errorf("node: %w", err)
	}
	ctx, started := n.env.Traces.Work(ctx, "start", "node", n.config.NodeID)
	err := n.openAll(ctx)
	started(err)
	if err != nil {
		return err
	}
	n.status.serve()
	n.env.Metrics.Ready.Set(1)
	n.log.Info("ready", "took", n.clock.Machine().Sub(n.began), "kafka", n.kafka, "http", n.httpAddr,
		"cluster", n.clusterID, "node", n.config.NodeID)
	return nil
}

// openAll runs the steps in order, until one fails or ctx ends.
func (n *Node) openAll(ctx context.Context) error {
	for _, step := range []struct {
		name string
		run  func(ctx context.Context) error
	}{
		{"reading certificates", n.openSecurity},
		{"opening the data directory", n.openData},
		{"opening the HTTP listener", n.openAdmin},
		{"opening the metadata log", n.openMeta},
		{"loading users and ACLs", n.startSecurity},
		{"opening the object store", n.openStreams},
		{"comparing clocks", n.startClock},
		{"opening the schema registry", n.openSchemas},
		{"opening tables", n.openTables},
		{"opening tiered storage", n.openTier},
		{"opening partitions", n.openPartitions},
		{"starting tiered storage", n.startTier},
		{"opening object topics", n.openObjectTopics},
		{"resuming moves of topics", n.startMoves},
		{"starting the log cleaner", n.startCleaner},
		{"starting the group coordinator", n.openGroups},
		{"starting the transaction coordinator", n.openTransactions},
		{"opening the Kafka listeners", n.openBroker},
		{"opening the Flight listener", n.openFlight},
		{"opening the PostgreSQL listener", n.openPostgres},
		{"opening the Iceberg catalog", n.openLakeCatalog},
		{"starting the lakes of tables", n.startLakes},
		{"opening the list of jobs", n.listJobs},
		{"starting the console", n.startConsole},
		{"starting mirrors", n.startMirrors},
		{"joining the cluster", n.joinCluster},
		{"opening the HTTP routes for events and reads", n.openDataAPI},
		{"preparing the end of statements", n.drainSQLFirst},
	} {
		if err := ctx.Err(); err != nil {
			return context.Cause(ctx)
		}
		n.status.Enter(step.name, 0)
		under, done := n.env.Traces.Work(ctx, step.name)
		err := step.run(under)
		done(err)
		if err != nil {
			return fmt.Errorf("node: %s: %w", step.name, err)
		}
	}
	return nil
}

// undo adds the undo of a step that succeeded.
func (n *Node) undo(name string, close_ func(ctx context.Context) error) {
	n.closers = append(n.closers, closer{name, close_})
}

// Addrs are the addresses that a node listens on. HTTP is nil when it has no HTTP listener.
type Addrs struct {
	Kafka net.Addr // of the first Kafka listener
	HTTP  net.Addr

	// KafkaAdvertised is the HOST:PORT that the first listener advertises to clients, or empty where clients are given
	// the address that they connected to.
	KafkaAdvertised string

	// KafkaListeners are all Kafka listeners, in the order of [Config.Kafka].
	KafkaListeners []KafkaListener

	// Flight is nil without a Flight listener. FlightAdvertised is like KafkaAdvertised.
	Flight           net.Addr
	FlightAdvertised string

	// Postgres is nil without a listener for PostgreSQL clients.
	Postgres net.Addr
}

// KafkaListener is an open Kafka listener.
type KafkaListener struct {
	Addr net.Addr

	// Advertised is the HOST:PORT given to clients, or empty where they are given the address that they connected to.
	Advertised string

	// Protocol is SSL, SASL_PLAINTEXT or SASL_SSL, or empty for plaintext.
	Protocol string
}

// Addrs returns where the node listens.
func (n *Node) Addrs() Addrs {
	a := Addrs{HTTP: n.httpAddr, Flight: n.flightAddr, FlightAdvertised: n.flightAdvertised, KafkaListeners: slices.Clone(n.kafka)}
	a.Postgres = n.postgresAddr
	if len(n.kafka) > 0 {
		a.Kafka, a.KafkaAdvertised = n.kafka[0].Addr, n.kafka[0].Advertised
	}
	return a
}

// ClusterID is the identity of the cluster that the node belongs to.
func (n *Node) ClusterID() string { return n.clusterID }

// Done returns a channel that is closed when the node cannot continue, or when it is closed; [Node.Err] says which. The owner
// of the node must then call [Node.Close].
func (n *Node) Done() <-chan struct{} { return n.failure.done }

// Err returns nil while the node runs, [ErrClosed] after [Node.Close], and otherwise the error that ended it.
func (n *Node) Err() error {
	n.failure.Lock()
	defer n.failure.Unlock()
	return n.failure.err
}

// fail ends the node's work: the node only serves health checks until it is closed.
func (n *Node) fail(err error) {
	n.failure.once.Do(func() {
		n.failure.Lock()
		n.failure.err = err
		n.failure.Unlock()
		n.status.fail(err)
		close(n.failure.done)
	})
}
