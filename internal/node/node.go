package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/clock"
	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/listener/console/history"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/cluster"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
	"github.com/tidemark-io/tidemark/vfs"
)

// Node is a running server. Make one with [Open] and end it with [Node.Close]. All methods are safe for concurrent use.
type Node struct{ *listenerStage }

// baseStage is what every stage has: the configuration, the status, and the means to fail and to stop. Making it does no I/O.
type baseStage struct {
	config      Config
	log         *slog.Logger
	env         *service.Env
	status      *status
	clock       *clock.Clock // config.Now is its Now
	began       time.Time
	memory      memplan.Plan
	catalog     *topicview.Catalog
	history     *history.History
	groupDetail observe.DetailVar // of the metrics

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
	base := newBaseStage(c, clock.New(c.Now))
	base.undo("paced deletions", func(context.Context) error {
		paced.Close()
		return nil
	})
	return open(ctx, base)
}

// abortTime is how long a failed start may take to close what it had opened.
const abortTime = 10 * time.Second

// abort ends a start that has failed with err. member is that of [baseStage.stop].
func (n *baseStage) abort(ctx context.Context, member *cluster.Member, err error) error {
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTime)
	defer cancel()
	return errors.Join(err, n.stop(cleanup, member))
}

func newBaseStage(c Config, agreed *clock.Clock) *baseStage {
	env := service.NewEnv(c.NodeID, c.Log, c.Version)
	n := &baseStage{
		config: c, clock: agreed, log: c.Log, env: env, began: c.Now(), status: &status{node: c.NodeID, progress: c.Progress, failures: env.Failures},
		catalog: topicview.New(c.NodeID, topicDefaults(c), c.TopicPatterns), history: history.New(), memory: memplan.New(c.MemoryLimit),
	}
	n.status.overview.Add(n.describe)
	n.groupDetail.Set(observe.GroupDetail(c.GroupMetrics))
	n.clock.SuspendExpiry(n.catalog.IsDeletionSuspended)
	n.config.Now = n.clock.Now
	n.env.Clock, n.env.Now, n.env.Fail = n.clock, n.clock.Now, n.fail
	n.env.Metrics.PartitionsLimit.Set(float64(max(c.MaxPartitions, 0)))
	n.failure.done = make(chan struct{})
	n.closing.done = make(chan struct{})
	return n
}

// open starts a node. Each step that succeeds adds its undo to base.closers.
func open(ctx context.Context, base *baseStage) (*Node, error) {
	if err := base.openTraces(); err != nil {
		return nil, base.abort(ctx, nil, fmt.Errorf("node: %w", err))
	}
	traced, started := base.env.Traces.Work(ctx, "start", "node", base.config.NodeID)
	n, member, err := openStages(traced, base)
	started(err)
	if err != nil {
		return nil, base.abort(ctx, member, err)
	}
	n.status.serve()
	n.env.Metrics.Ready.Set(1)
	n.log.Info("ready", "took", n.clock.Machine().Sub(n.began), "kafka", n.kafka, "http", n.httpAddr,
		"cluster", n.clusterID, "node", n.config.NodeID)
	return &Node{n}, nil
}

// undo adds the undo of a step that succeeded.
func (n *baseStage) undo(name string, close_ func(ctx context.Context) error) {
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
func (n *baseStage) fail(err error) {
	n.failure.once.Do(func() {
		n.failure.Lock()
		n.failure.err = err
		n.failure.Unlock()
		n.status.fail(err)
		close(n.failure.done)
	})
}
