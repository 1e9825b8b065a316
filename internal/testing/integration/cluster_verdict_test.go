package integration

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
)

// On virtual time, the check comes before the next tick of the controller, which fences the node.
func TestCluster_ADeadNodeIsReportedBeforeTheMetadataShowsIt(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		c := newCluster(t, 2)
		c.start(1, 2)
		check := func(wanted func(*clusterstatus.Status) bool) (s *clusterstatus.Status) {
			c.await(func(b *kgo.Broker) (any, bool) {
				s, _ = clusterstatus.Check(c.ctx, b)
				return s, s != nil && len(s.Nodes) == 2 && wanted(s)
			})
			return s
		}
		check((*clusterstatus.Status).Healthy)
		c.kill(2)
		s := check(func(s *clusterstatus.Status) bool { return !s.Healthy() })
		require.True(t, s.Nodes[1].Active())
		require.True(t, s.Nodes[1].Silent)
		require.False(t, s.Nodes[0].Silent)
	})
}
