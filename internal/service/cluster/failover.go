package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// A process has exited if the kernel refuses connections to its listener. Its leases are then revoked, without a wait for their
// expiry. A process that is paused, overloaded or cut off refuses nothing, so it keeps the session timeout. A wrong guess, as
// after a new firewall rule, costs one failover: epochs fence the node as they do after an expiry.

var reconnectPolicy = backoff.Policy{Min: 5 * time.Millisecond, Max: time.Second}

// leaderReplacer is the part of [Voters] that can start an election of the embedded etcd.
type leaderReplacer interface {
	// ReplaceLeader returns once a node that has exited does not lead etcd, or if this node can do nothing about it.
	ReplaceLeader(ctx context.Context, node int32)
	// Leader returns the node that leads etcd, or -1 if this node does not know.
	Leader() int32
}

func (m *Member) etcdLeader() int32 {
	if voters, embedded := m.o.Voters.(leaderReplacer); embedded {
		return voters.Leader()
	}
	return -1
}

// watchPeers runs watch for the process of every other node, as long as that is wanted and the node's life lasts.
func (m *Member) watchPeers(isWanted func(view *meta.State, node int32, epoch uint64) bool, watch func(context.Context, meta.Broker)) {
	type process struct {
		node  int32
		epoch uint64
	}
	life := m.o.Env.Life
	watched := map[process]context.CancelFunc{}
	for life.Err() == nil {
		changed := m.o.Meta.Changes()
		view := m.o.Meta.View()
		for p, cancel := range watched {
			if !isWanted(view, p.node, p.epoch) {
				cancel()
				delete(watched, p)
			}
		}
		for b := range view.Brokers() {
			p := process{b.ID, b.Epoch}
			if b.ID == m.o.Env.NodeID || !isWanted(view, b.ID, b.Epoch) || watched[p] != nil {
				continue
			}
			ctx, cancel := context.WithCancel(life)
			watched[p] = cancel
			m.o.Env.Go(func() { watch(ctx, b) })
		}
		select {
		case <-changed:
		case <-life.Done():
		}
	}
}

func isActive(view *meta.State, node int32, epoch uint64) bool {
	b, known := view.Broker(node)
	return known && b.Epoch == epoch && b.State == meta.BrokerActive
}

// watchExit is for active processes. A stopping one closes its listeners on purpose.
func (m *Member) watchExit(ctx context.Context, b meta.Broker) {
	hold := func(ctx context.Context) (meta.Live, error) { return m.holdConnection(ctx, b.ID) }
	for {
		process, err := awaitExit(ctx, hold)
		if err != nil {
			return
		}
		if err := m.failOver(ctx, b, process); err != nil && ctx.Err() == nil {
			m.o.Env.Log.Warn("a node refuses connections, and its lease cannot be revoked; waiting for it to expire", "node", b.ID, "error", err)
		}
	}
}

// awaitExit returns a process once a connection to it has broken and a new one is refused. hold connects, and returns the process
// when the connection breaks. A refusal alone may mean that the node could never be reached from here. The only error comes from ctx.
func awaitExit(ctx context.Context, hold func(context.Context) (meta.Live, error)) (meta.Live, error) {
	var reached *meta.Live
	for try := 0; ; try++ {
		process, err := hold(ctx)
		if err == nil {
			reached = &process
			try = 0
		}
		if reached != nil && errors.Is(err, syscall.ECONNREFUSED) {
			return *reached, nil
		}
		if err := backoff.Sleep(ctx, reconnectPolicy.Delay(try)); err != nil {
			return meta.Live{}, err
		}
	}
}

// holdConnection keeps an idle connection to a node until it breaks, and returns the process at its other end.
func (m *Member) holdConnection(ctx context.Context, node int32) (meta.Live, error) {
	conn, err := m.o.Peers.Connect(ctx, node)
	if err != nil {
		return meta.Live{}, err
	}
	defer conn.Close()
	// A process that is exiting may still accept a connection, and etcd may have lost its leader with it.
	if _, err := conn.Request(ctx, kmsg.NewPtrApiVersionsRequest()); err != nil {
		return meta.Live{}, err
	}
	live, err := m.o.Meta.Live(ctx)
	if err != nil {
		return meta.Live{}, err
	}
	process, held := live[node]
	if !held {
		return meta.Live{}, fmt.Errorf("node %d has no liveness key", node)
	}
	// The second answer shows that the key was not already that of the node's next process.
	if _, err := conn.Request(ctx, kmsg.NewPtrApiVersionsRequest()); err != nil {
		return meta.Live{}, err
	}
	conn.AwaitClose(ctx)
	return process, nil
}

// failOver fences a process that is gone. The controller is not asked: it may have been that process, and after an election
// of etcd it gives every node time to renew its key.
func (m *Member) failOver(ctx context.Context, b meta.Broker, process meta.Live) error {
	ctx, cancel := context.WithTimeout(ctx, m.sessionTimeout())
	defer cancel()
	if voters, embedded := m.o.Voters.(leaderReplacer); embedded {
		voters.ReplaceLeader(ctx, b.ID)
	}
	anyError := func(error) bool { return true }
	return reconnectPolicy.Retry(ctx, anyError, func() error { return m.revoke(ctx, b, process) })
}

func (m *Member) revoke(ctx context.Context, b meta.Broker, process meta.Live) error {
	if err := m.o.Meta.CatchUp(ctx); err != nil { // it may have announced a stop
		return err
	}
	if !isActive(m.o.Meta.View(), b.ID, b.Epoch) {
		return nil
	}
	gone, err := m.o.Meta.Revoke(ctx, process)
	if !gone {
		return err
	}
	m.o.Env.Log.Warn("a node is gone; its lease is revoked", "node", b.ID)
	_, err = m.o.Meta.Propose(ctx, meta.SetBrokerState{Node: b.ID, Epoch: b.Epoch, State: meta.BrokerFenced}) // a rejection means that it has moved on
	return err
}

// The check of a node's last address has a timeout, and is repeated a few times if that passes or etcd fails.
const (
	predecessorTimeout  = time.Second
	predecessorAttempts = 5
)

// RevokePredecessor revokes the leases of the process that used this data directory before, if it has exited. The caller has not
// opened its own listeners yet. After a failure the leases expire as usual.
func RevokePredecessor(ctx context.Context, log *meta.Log, node int32, directory [16]byte, logger *slog.Logger) {
	b, known := log.View().Broker(node)
	// The lock on the directory is no proof, since the other process may have a copy of it. One that is starting has no listener.
	if !log.CanRevoke() || !known || b.Directory != directory || b.State == meta.BrokerStopped {
		return
	}
	var err error
	for range predecessorAttempts {
		if err = revokeIfRefused(ctx, log, b); err == nil {
			return
		}
	}
	logger.Info("the lease of this node's last process cannot be revoked; waiting for it to expire", "error", err)
}

func revokeIfRefused(ctx context.Context, log *meta.Log, b meta.Broker) error {
	live, err := log.Live(ctx)
	process, held := live[b.ID]
	if !held {
		return err
	}
	dialer := net.Dialer{Timeout: predecessorTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", b.Kafka[0])
	if err == nil {
		return conn.Close()
	}
	if errors.Is(err, syscall.ECONNREFUSED) {
		_, err = log.Revoke(ctx, process)
	}
	return err
}
