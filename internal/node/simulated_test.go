package node_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/network"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/vfs"
)

// simulatedNode is a node without sockets, for [simulation.Run]. Its object store is paced like one in a cloud.
type simulatedNode struct {
	*node.Node
	t       *testing.T
	clients []*kgo.Client
	// lagsBehind makes a node of a cluster miss the notifications of new metadata, after the next one.
	lagsBehind atomic.Bool
}

type laggingBackend struct {
	meta.Backend
	lags *atomic.Bool
}

func (b laggingBackend) Notify() <-chan struct{} {
	if b.lags.Load() {
		return nil
	}
	return b.Backend.Notify()
}

func startSimulated(t *testing.T, disk vfs.FS, c node.Config) *simulatedNode {
	return startSimulatedNodes(t, disk, c, 1)[0]
}

// startSimulatedNodes starts nodes that share a disk, each with its own data directory. More than one need c.Cluster.Enabled.
// If c has a rack, each node's id is appended to it.
func startSimulatedNodes(t *testing.T, disk vfs.FS, c node.Config, count int) (nodes []*simulatedNode) {
	metadata := metatest.NewMemory("simulated")
	c.FS = disk
	c.SQL.Disabled = true // or a cluster's nodes would look for DuckDB again and again as the clock jumps
	c.Streams.WALBatchInterval, c.Streams.WALBlockedInterval = 250*time.Millisecond, 50*time.Millisecond
	c.Kafka = []node.Listener{{Listen: "127.0.0.1:0"}}
	if c.Security.BootstrapUser != "" {
		c.Kafka[0].Listen = "SASL_PLAINTEXT://127.0.0.1:0"
	}
	rack := c.Rack
	for i := range count {
		n := &simulatedNode{t: t}
		var err error
		if c.Cluster.Enabled {
			c.Meta = laggingBackend{Backend: metadata.Join(), lags: &n.lagsBehind}
		} else {
			c.Meta, err = metadata.Open()
		}
		require.NoError(t, err)
		c.NodeID = int32(i + 1)
		if rack != "" {
			c.Rack = fmt.Sprint(rack, c.NodeID)
		}
		c.DataDir = fmt.Sprint("data", c.NodeID)
		n.Node, err = node.Open(t.Context(), c)
		require.NoError(t, err)
		t.Cleanup(n.stop)
		nodes = append(nodes, n)
	}
	return nodes
}

// stop may be repeated.
func (n *simulatedNode) stop() {
	for _, client := range n.clients {
		client.Close()
	}
	require.NoError(n.t, n.Close(context.Background()))
}

func (n *simulatedNode) user(options ...kgo.Opt) *topicUser {
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(n.Addrs().Kafka.String()), kgo.Dialer(network.Dial), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableClientMetrics(),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
	}, options...)...)
	require.NoError(n.t, err)
	n.clients = append(n.clients, client)
	return &topicUser{t: n.t, ctx: n.t.Context(), client: client, admin: kadm.NewClient(client)}
}

// sumOf adds up the counters of a metric by the values of a label.
func (n *simulatedNode) sumOf(metric, label string) map[string]int {
	families, err := n.Metrics().Gather()
	require.NoError(n.t, err)
	sums := map[string]int{}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			for _, pair := range m.GetLabel() {
				if family.GetName() == metric && pair.GetName() == label {
					sums[pair.GetValue()] += int(m.GetCounter().GetValue())
				}
			}
		}
	}
	return sums
}
