package nodetest

import (
	"testing"
	"time"

	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/node"
)

// NewCluster returns machines with the node ids 1 to size that share one metadata log. All are switched off. The others
// notice within a moment when one stops or loses power.
func NewCluster(t testing.TB, size int) []*Machine {
	machines := make([]*Machine, size)
	for i := range machines {
		m := New(t)
		machines[i] = m
		m.Meta = machines[0].Meta
		m.Config.NodeID = int32(i + 1)
		m.Config.Cluster = node.ClusterConfig{Enabled: true, SessionTimeout: 300 * time.Millisecond, LeaderBalance: -1}
	}
	return machines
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
