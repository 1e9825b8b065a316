package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/meta"
)

const (
	isolationInterval = 500 * time.Millisecond
	askPeerTimeout    = time.Second
	askStoreTimeout   = 30 * time.Second // it may have to read a snapshot of the metadata
)

// isolatedError says that the cluster has fenced a node which cannot read the metadata log.
type isolatedError struct {
	fenced  *meta.FencedError
	witness string
}

func (e isolatedError) Error() string {
	return fmt.Sprintf("node %d cannot reach the metadata log, and %s says that it was fenced", e.fenced.Node, e.witness)
}

func (e isolatedError) Unwrap() error { return e.fenced }

// disconnected reports whether the node's liveness key may have expired.
func (m *Member) disconnected() bool {
	return time.Since(m.o.Member.Proved()) > m.sessionTimeout()
}

// watchIsolation ends the node's work if it has lost the metadata log, and a witness has seen it fenced. Safety does not depend on
// that, but clients would keep waiting at a node that names itself as their leader. If all have lost the log, all keep serving.
func (m *Member) watchIsolation(witness string, saysFenced func() bool) {
	for isFenced := false; backoff.Sleep(m.o.Env.Life, isolationInterval) == nil; {
		switch {
		case !m.disconnected():
			isFenced = false
		case !isFenced: // acting on it one interval later gives a process that was paused time to renew its key
			isFenced = saysFenced()
		default:
			m.o.Env.Fail(isolatedError{&meta.FencedError{Node: m.o.Env.NodeID, Epoch: m.o.Member.Epoch()}, witness})
			return
		}
	}
}

// peerSaysFenced asks a random peer.
func (m *Member) peerSaysFenced() bool {
	peers := m.peers(m.o.Meta.View())
	if len(peers) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(m.o.Env.Life, askPeerTimeout)
	defer cancel()
	conn, err := m.o.Peers.Connect(ctx, peers[rand.IntN(len(peers))])
	if err != nil {
		return false
	}
	defer conn.Close()
	status, _ := clusterstatus.Fetch(ctx, conn) // a silent peer proves nothing
	return status != nil && slices.ContainsFunc(status.Nodes, func(n clusterstatus.Node) bool {
		return n.ID == m.o.Env.NodeID && n.State == meta.BrokerFenced.String()
	})
}

// storeSaysFenced reads what other nodes have added to the copy of the metadata in the object store. A takeover saves that copy first.
func (m *Broker) storeSaysFenced() bool {
	ctx, cancel := context.WithTimeout(m.o.Env.Life, askStoreTimeout)
	defer cancel()
	saved, err := m.parts.SavedMetadata(ctx)
	return err == nil && !isActive(saved, m.o.Env.NodeID, m.epoch)
}
