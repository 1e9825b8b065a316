package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// ErrStopNotRecorded says that a node has stopped without etcd. What it had acknowledged is recovered as after a crash.
var ErrStopNotRecorded = errors.New("etcd cannot be reached, so the stop is not recorded")

const (
	shutdownPoll = 50 * time.Millisecond
	// quorumTimeout is how long a stopping voter waits for an answer before it takes the quorum for gone.
	quorumTimeout = 500 * time.Millisecond
)

// Shutdown calls closeNode. If the node loses etcd before or during that, it closes the metadata log, so that no step waits for it.
// An error of closeNode then also matches [ErrStopNotRecorded]. m may be nil.
func (m *Member) Shutdown(closeNode func() error) error {
	if m == nil || !m.o.Meta.CanRevoke() {
		return closeNode()
	}
	closed := make(chan error, 1)
	go func() { closed <- closeNode() }()
	for !m.disconnected() || m.isClosed.Load() {
		select {
		case err := <-closed:
			return err
		case <-time.After(shutdownPoll):
		}
	}
	_ = m.o.Meta.Close() // closeNode gets the same error
	if err := <-closed; err != nil {
		return errors.Join(ErrStopNotRecorded, err)
	}
	return nil
}

// Grace shortens the time that a closing listener gives its requests if most of them cannot end anyway, because the node is cut off or
// the whole cluster is stopping. m may be nil.
func (m *Member) Grace(usual time.Duration) time.Duration {
	if m == nil || m.isClosed.Load() {
		return usual
	}
	view := m.o.Meta.View()
	own, _ := view.Broker(m.o.Env.NodeID)
	allStop := own.State == meta.BrokerStopping && len(m.peers(view)) == 0
	if allStop || m.disconnected() {
		return usual / 10
	}
	return usual
}

// Close follows the node's last use of the metadata. With an embedded etcd it releases the node's leases, and waits briefly for the
// other nodes that are stopping: when a whole cluster stops, they need this node's vote to record that.
func (m *Member) Close(ctx context.Context) error {
	m.isClosed.Store(true)
	if m.o.Voters == nil || m.disconnected() {
		return nil
	}
	m.o.Meta.Resign(time.Hour)
	m.o.Member.Close()
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	for m.othersAreStopping(ctx) {
		_ = backoff.Sleep(ctx, shutdownPoll) // the loop's condition checks
	}
	return nil
}

func (m *Member) othersAreStopping(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	live, _ := m.o.Meta.Live(ctx) // without an answer, waiting helps nobody
	for node := range live {
		if b, known := m.o.Meta.View().Broker(node); known && b.State == meta.BrokerStopping {
			return true
		}
	}
	return false
}
