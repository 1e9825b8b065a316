package integration

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
)

// On virtual time, the check comes before the next tick of the controller, which fences the node.
func TestCluster_ADeadNodeIsReportedBeforeTheMetadataShowsIt(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		c := newCluster(t, 2)
		c.start(1, 2)
		c.awaitHealthy()
		first := c.client().SeedBrokers()[0]
		s, err := clusterstatus.Check(c.ctx, first)
		require.NoError(t, err)
		require.True(t, s.Healthy(), "%+v", s)

		c.kill(2)
		s, err = clusterstatus.Check(c.ctx, first)
		require.NoError(t, err)
		require.False(t, s.Healthy(), "%+v", s)
		require.True(t, s.Nodes[1].Active())
		require.True(t, s.Nodes[1].Silent)
		require.False(t, s.Nodes[0].Silent)
	})
}
