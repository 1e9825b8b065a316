package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/cluster/clusterstatus"
	"github.com/tidemark-io/tidemark/meta"
)

// isolatedError says that the cluster has fenced a node which cannot read the metadata log.
type isolatedError struct {
	fenced  *meta.FencedError
	witness int32
}

func (e isolatedError) Error() string {
	return fmt.Sprintf("node %d cannot reach the metadata log, and node %d says that it was fenced", e.fenced.Node, e.witness)
}

func (e isolatedError) Unwrap() error { return e.fenced }

// disconnected reports whether the node's liveness key may have expired.
func (m *Member) disconnected() bool {
	return time.Since(m.o.Member.Proved()) > m.sessionTimeout()
}

// watchIsolation ends the node's work if it has lost the metadata log while the others have not. Safety does not depend on
// that, but clients would keep waiting at a node that names itself as their leader. If all have lost it, all keep serving.
func (m *Member) watchIsolation() {
	const interval = time.Second
	for tick, witness := time.Tick(interval), int32(-1); ; {
		select {
		case <-tick:
		case <-m.o.Env.Life.Done():
			return
		}
		switch {
		case !m.disconnected():
			witness = -1
		case witness < 0: // acting on it one interval later gives a process that was paused time to renew its key
			witness = m.askWhetherFenced(interval)
		default:
			m.o.Env.Fail(isolatedError{&meta.FencedError{Node: m.o.Env.NodeID, Epoch: m.o.Member.Epoch()}, witness})
			return
		}
	}
}

// askWhetherFenced asks a random peer, and returns its id if it has seen this node fenced, or -1.
func (m *Member) askWhetherFenced(timeout time.Duration) int32 {
	peers := m.peers(m.o.Meta.View())
	if len(peers) == 0 {
		return -1
	}
	ctx, cancel := context.WithTimeout(m.o.Env.Life, timeout)
	defer cancel()
	node := peers[rand.IntN(len(peers))]
	conn, err := m.o.Peers.Connect(ctx, node)
	if err != nil {
		return -1
	}
	defer conn.Close()
	status, _ := clusterstatus.Fetch(ctx, conn) // a silent peer proves nothing
	if status == nil || !slices.ContainsFunc(status.Nodes, func(n clusterstatus.Node) bool {
		return n.ID == m.o.Env.NodeID && n.State == meta.BrokerFenced.String()
	}) {
		return -1
	}
	return node
}
