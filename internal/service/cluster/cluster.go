// Package cluster makes a node a member of a cluster: it checks that the node may join, registers it, runs the controller
// and replication, hands over leadership at shutdown, and carries out administrators' requests.
//
// Every node keeps an idle connection to every other. If one breaks and a new one is refused, the node has etcd elect a leader if
// need be, revokes the peer's leases and fences it. A starting node does that for its predecessor.
// Nodes also probe each other, and the controller fences one end of a link that stays silent.
//
// A node that fails to reach the object store gives up its buckets and the controller's lease only if another node has reached
// the store since. Likewise, one whose disk hangs gives up its liveness key only if another's disk answers meanwhile.
//
// A node registers at the end of its start. So among nodes that start a cluster together, a compare-and-swap chooses the one
// whose store the others must match.
//
// A node without etcd learns that it was fenced from a peer, or from the store's copy of the metadata, and then closes and opens again. One
// that is fenced for a broken link keeps running and probing, and only it can make itself active again.
//
// A controller that wakes from a pause does no harm. Its commands name versions and epochs, the objects that it deletes are never used
// again, and its compaction is refused if an input is gone.
package cluster

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/meta/readlease"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/cluster/controller"
	"github.com/tidemark-io/tidemark/internal/service/cluster/peer"
	"github.com/tidemark-io/tidemark/internal/service/cluster/replication"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/reconcile"
	"github.com/tidemark-io/tidemark/internal/service/topic/hosting"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// Config configures a node of a cluster. Zero values are the defaults.
type Config struct {
	// Enabled makes a cluster of nodes that share a metadata backend given by the program. A node whose metadata is in etcd
	// is always part of a cluster.
	Enabled bool
	// SharedStore [store.shared] says that a directory store is the same directory on every node.
	SharedStore bool
	// Voters is set by `tidemark serve` if etcd runs inside the nodes [etcd-voters]. Other programs leave it nil.
	Voters Voters

	SessionTimeout time.Duration // [broker.session.timeout.ms] 3 s
	ReplicaLagMax  time.Duration // [replica.lag.time.max.ms] 10 s
	LeaderBalance  time.Duration // [leader.imbalance.check.interval.seconds] 30 s

	// DisableLeaderBalance keeps leadership from returning to the preferred replicas.
	DisableLeaderBalance bool
}

// Defaults of [Config], and the replication factor of a cluster's topics.
const (
	DefaultSessionTimeout    = 3 * time.Second
	DefaultReplicaLagMax     = 10 * time.Second
	DefaultLeaderBalance     = 30 * time.Second
	DefaultReplicationFactor = 3
)

const (
	handoverTimeout = 5 * time.Second
	// lingerTime keeps the listeners open after a handover, so that busy clients are told the new leaders.
	lingerTime = 200 * time.Millisecond
	// syncTimeout bounds the wait for a peer to apply an administrator's change.
	syncTimeout = 700 * time.Millisecond
)

// Options are the dependencies of a [Member].
type Options struct {
	Config
	Env     *service.Env
	Meta    *meta.Log
	Member  *meta.Member
	Data    *datadir.Dir
	Catalog *topicview.Catalog
	Peers   *peer.Client
	Store   meta.StoreKind
	Rack    string
}

// Member is a node's part in a cluster, from before its partitions are opened. It is safe for concurrent use.
type Member struct {
	o        Options
	epoch    uint64
	position position
	outdated bool // see [Member.Outdated]
	disk     *diskMonitor
	lease    *readlease.Lease
	caughtUp atomic.Bool // its replicas were all in sync at some time
	isClosed atomic.Bool // by [Member.Close]

	flightReached sync.Map // by node id, the Flight address at which it last answered
}

// Parts are what a node has opened since [Prepare].
type Parts struct {
	Partitions *hosting.Set
	// Reconciled is the loop that reconciles the partitions.
	Reconciled *reconcile.Loop
	// RefreshPolicy puts the users and ACLs of the current metadata in force.
	RefreshPolicy func()
	// OfflineBuckets returns how many buckets the node leads and cannot serve.
	OfflineBuckets func() int
	// Abilities returns what the node can run now.
	Abilities func() placement.Abilities
	// SavedMetadata returns the newest metadata that can be had without etcd.
	SavedMetadata func(context.Context) (*meta.State, error)
}

// Broker is a member whose parts are open, so that it can answer other nodes and join them. It is safe for concurrent use.
type Broker struct {
	*Member
	parts Parts
}

var _ backend.Cluster = (*Broker)(nil)

// NewBroker returns the broker of a member. It starts nothing before [Broker.Join].
func NewBroker(m *Member, parts Parts) *Broker { return &Broker{Member: m, parts: parts} }

// Join registers the node under its advertised addresses, and starts the controller and replication. When it returns, the
// node leads the partitions of which it is the only replica.
func (m *Broker) Join(ctx context.Context, kafka []string, flight string) error {
	o := m.o
	if err := checkAddress(o.Meta.View(), o.Env.NodeID, kafka[0]); err != nil {
		return err
	}
	if err := checkStores(o.Meta.View(), o.Env.NodeID, o.Store); err != nil { // others may have registered during the start
		return err
	}
	err := o.Member.WithEpoch(func(nodeEpoch int64) error {
		// Before the registration, or the node would pass for one of an earlier release for a moment, and jobs would move.
		if err := m.reportAbilities(ctx, o.Meta.View(), nodeEpoch); err != nil {
			return err
		}
		broker := meta.Broker{ID: o.Env.NodeID, Directory: o.Data.Identity.DirectoryID, Store: o.Store, Rack: o.Rack, Kafka: kafka, Flight: flight}
		registered, err := o.Meta.Do(ctx, meta.RegisterBroker{NodeEpoch: nodeEpoch, Broker: broker})
		m.epoch = registered.ID
		return err
	})
	if err != nil {
		return err
	}
	m.lease.Begin(m.epoch)
	view := o.Meta.View()
	policy := placement.Policy{
		Drained: placement.Drained(view), AwaitReplicas: true, MinInSync: func(t *meta.Topic) int { return o.Catalog.MinInSync(view, t) },
	}
	if _, err := o.Meta.Propose(ctx, placement.Plan(view, policy)...); err != nil {
		return err
	}
	metrics := observe.NewCluster(o.Env.Reg, m.metrics)
	balance := cmp.Or(o.LeaderBalance, DefaultLeaderBalance)
	if o.DisableLeaderBalance {
		balance = -1
	}
	o.Env.Go(func() {
		controller.Run(controller.Options{
			Env: o.Env, Meta: o.Meta, Member: o.Member, Catalog: o.Catalog,
			SessionTimeout: m.sessionTimeout(), BalanceInterval: balance,
		})
	})
	o.Env.Go(func() {
		replication.Run(replication.Options{
			Env: o.Env, Meta: o.Meta, Catalog: o.Catalog, Partitions: m.parts.Partitions, Peers: o.Peers, Metrics: metrics,
			BrokerEpoch: m.epoch, MaxLag: cmp.Or(o.ReplicaLagMax, DefaultReplicaLagMax),
		})
	})
	o.Env.Go(func() { m.watchIsolation("another node", m.peerSaysFenced) })
	o.Env.Go(func() { m.watchIsolation("the object store", m.storeSaysFenced) })
	o.Env.Go(m.watchDisk)
	if o.Meta.CanRevoke() {
		o.Env.Go(func() { m.watchPeers(isActive, m.watchExit) })
		o.Env.Go(func() { m.watchPeers(placement.MayRun, m.probeLink) })
	}
	o.Env.Go(m.reportRegularly)
	return m.parts.Reconciled.Sync(ctx)
}

func (m *Member) sessionTimeout() time.Duration {
	return cmp.Or(m.o.SessionTimeout, DefaultSessionTimeout)
}

// Leave hands over what other nodes can take. If that fails they take it when the liveness key is gone, so it is no error.
func (m *Member) Leave(ctx context.Context) error {
	if m.o.Member.Err() != nil || m.disconnected() {
		return nil
	}
	if m.isLast(m.o.Meta.View()) {
		m.recordStop(ctx)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	m.lease.End()
	_, err := m.o.Meta.Do(ctx, meta.SetBrokerState{Node: m.o.Env.NodeID, Epoch: m.epoch, State: meta.BrokerStopping})
	m.recordStop(ctx) // not earlier, or nodes that stop at the same time would hand their work to this one meanwhile
	for view := m.o.Meta.View(); err == nil && m.needed(view); {
		view, err = m.o.Meta.WaitApplied(ctx, view.Index()+1)
	}
	if err != nil {
		m.o.Env.Log.Warn("stopping before all leadership was handed over", "error", err)
		return nil
	}
	m.o.Meta.Resign(time.Hour)
	if len(m.peers(m.o.Meta.View())) == 0 { // there are no new leaders to tell clients of
		return nil
	}
	select {
	case <-time.After(lingerTime):
	case <-ctx.Done():
	}
	return nil
}

// isLast reports whether no other node is active or stopping.
func (m *Member) isLast(view *meta.State) bool {
	for b := range view.Brokers() {
		if b.ID != m.o.Env.NodeID && b.Alive() {
			return false
		}
	}
	return true
}

// needed reports whether stopping now would make clients wait although other nodes could take over.
func (m *Member) needed(view *meta.State) bool {
	self := m.o.Env.NodeID
	for t := range view.Topics() {
		for _, a := range t.Assignments() {
			if slices.Contains(a.InSync, self) && placement.Successor(view, a) >= 0 {
				return true
			}
		}
	}
	for _, b := range placement.AllBuckets(view) {
		if s, _ := view.Stream(b.Stream); b.Node == self || (s.Opened && int32(s.Node) == self) {
			return len(m.peers(view)) > 0
		}
	}
	return false
}

// peers returns the other active nodes.
func (m *Member) peers(view *meta.State) (nodes []int32) {
	for b := range view.Brokers() {
		if b.ID != m.o.Env.NodeID && b.State == meta.BrokerActive {
			nodes = append(nodes, b.ID)
		}
	}
	return nodes
}

// Nodes returns self and the other live nodes, these under the address of their listener at the same position.
func (m *Member) Nodes(self backend.Node, listener int) []backend.Node {
	nodes := []backend.Node{self}
	for b := range m.o.Meta.View().Brokers() {
		if b.ID == self.ID || !b.Alive() {
			continue
		}
		host, text, _ := net.SplitHostPort(b.Kafka[min(listener, len(b.Kafka)-1)])
		port, _ := strconv.ParseUint(text, 10, 16)
		nodes = append(nodes, backend.Node{ID: b.ID, Host: host, Port: int32(port), Rack: b.Rack})
	}
	slices.SortFunc(nodes, func(a, b backend.Node) int { return cmp.Compare(a.ID, b.ID) })
	return nodes
}

// ControllerID implements [backend.Cluster].
func (m *Member) ControllerID() int32 {
	view := m.o.Meta.View()
	if b, ok := view.Broker(view.Coordinator().Node); ok && b.State == meta.BrokerActive {
		return b.ID
	}
	return m.o.Env.NodeID
}

// Replica implements [backend.Cluster].
func (m *Broker) Replica(topic backend.TopicID, index int32) (*partition.Log, error) {
	return m.parts.Partitions.Replica(topic, index)
}

// Propagate waits briefly until the other nodes have applied what this one has, so that a client sees its change on
// whichever node it asks next.
func (m *Member) Propagate(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	view := m.o.Meta.View()
	var all sync.WaitGroup
	for _, node := range m.peers(view) {
		all.Go(func() {
			req := kmsg.NewPtrDescribeClusterRequest()
			req.UnknownTags.Set(kafkaext.SyncTag, binary.BigEndian.AppendUint64(nil, view.Index()))
			_, _ = m.o.Peers.Request(ctx, node, req) // the change is durable either way
		})
	}
	all.Wait()
}

// Extend implements [backend.Cluster].
func (m *Broker) Extend(ctx context.Context, tag uint32, value []byte) []byte {
	switch {
	case tag == kafkaext.StatusTag && string(value) == clusterstatus.CheckNodes:
		encoded, _ := json.Marshal(m.checkedStatus(ctx)) // plain data
		return encoded
	case tag == kafkaext.StatusTag && string(value) == clusterstatus.CatchUp:
		encoded, _ := json.Marshal(m.currentStatus(ctx)) // plain data
		return encoded
	case tag == kafkaext.StatusTag:
		encoded, _ := json.Marshal(m.Status()) // plain data
		return encoded
	case tag == kafkaext.QuorumTag && m.o.Voters != nil:
		encoded, _ := json.Marshal(m.o.Voters.Status(ctx)) // plain data
		return encoded
	case tag == kafkaext.AnnounceTag:
		return m.confirm(ctx, value)
	case tag == kafkaext.ClockTag:
		return m.tellTime()
	case tag == kafkaext.DiskTag:
		encoded, _ := json.Marshal(m.disk.state()) // plain data
		return encoded
	case tag == kafkaext.SyncTag && len(value) == 8:
		ctx, cancel := context.WithTimeout(ctx, syncTimeout)
		defer cancel()
		if _, err := m.o.Meta.WaitApplied(ctx, binary.BigEndian.Uint64(value)); err == nil {
			m.parts.RefreshPolicy()
			_ = m.parts.Reconciled.Sync(ctx) // the loop logs its errors
		}
	}
	return nil
}
