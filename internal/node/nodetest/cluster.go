package nodetest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/network"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/service/cluster"
)

// NewCluster returns machines with the node ids 1 to size that share one metadata log. All are switched off. The others
// notice within a moment when one stops or loses power.
func NewCluster(t testing.TB, size int) []*Machine {
	machines := make([]*Machine, size)
	for i := range machines {
		m := New(t)
		machines[i] = m
		m.Meta = machines[0].Meta
		m.running = machines[0].running
		m.Config.NodeID = int32(i + 1)
		m.Config.Cluster = cluster.Config{Enabled: true, SessionTimeout: 300 * time.Millisecond, DisableLeaderBalance: true}
	}
	return machines
}

// awaitPeers waits until the other running nodes have applied the metadata of this one's start. Before that they would place no
// replica on it, and refuse requests that name it.
func (m *Machine) awaitPeers(ctx context.Context) error {
	head, err := m.session.Head(ctx)
	if err != nil {
		return nil // the test has crashed the metadata store, which the node reports
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for key, store := range m.running.Range {
		peer := key.(*node.Node)
		if peer == m.node || store != m.Meta {
			continue
		}
		for peer.Err() == nil {
			applied, err := appliedIndex(ctx, peer)
			if applied >= head {
				break
			}
			if backoff.Sleep(ctx, 5*time.Millisecond) != nil {
				return fmt.Errorf("the node at %s has applied %d of %d metadata entries: %w", peer.Addrs().Kafka, applied, head, errors.Join(ctx.Err(), err))
			}
		}
	}
	return nil
}

func appliedIndex(ctx context.Context, n *node.Node) (uint64, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.Addrs().HTTP.String()+"/metrics", nil)
	if err != nil {
		return 0, err
	}
	response, err := (&http.Transport{DialContext: network.Dial, DisableKeepAlives: true, DisableCompression: true}).RoundTrip(request)
	if err != nil {
		return 0, err
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err
	}
	_, value, _ := strings.Cut(string(text), "\ntidemark_meta_applied_index ")
	var index float64
	_, err = fmt.Sscan(value, &index)
	return uint64(index), err
}

func (m *Machine) openMeta() (meta.Backend, error) {
	if m.Config.Cluster.Enabled {
		return m.Meta.Join(), nil
	}
	return m.Meta.Open()
}

// endSession cuts the node off from the metadata log, and releases its liveness key.
func (m *Machine) endSession() {
	if !m.Config.Cluster.Enabled {
		m.Meta.Crash()
	} else if m.session != nil {
		_ = m.session.Close() // it may be closed already
	}
}
