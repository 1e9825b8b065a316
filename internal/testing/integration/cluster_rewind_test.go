package integration

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

func (c *testCluster) awaitCommitted(group, topic string, offset int64) {
	admin := c.admin()
	require.EventuallyWithT(c, func(t *assert.CollectT) {
		committed, err := admin.FetchOffsets(c.ctx, group)
		require.NoError(t, err)
		require.Equal(t, offset, committed[topic][0].At)
	}, clusterTimeout, 20*time.Millisecond)
}

func TestCluster_AGroupGoesOnAtTheFirstRecordAfterAnUncleanElection(t *testing.T) {
	for name, isAutomatic := range map[string]bool{"by the controller": true, "on request": false} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 3).start(allNodes...)
			settings := map[string]string{"min.insync.replicas": "1"}
			if isAutomatic {
				settings["unclean.leader.election.enable"] = "true"
			}
			c.create("t", settings, []int32{1, 2})
			c.produce("t", "kept")
			commit := func(offset int64) {
				var offsets kadm.Offsets
				offsets.AddOffset("t", 0, offset, -1)
				require.NoError(t, c.admin().CommitAllOffsets(c.ctx, "g", offsets))
			}
			commit(1)
			c.awaitHealthy()
			c.stop(2)
			c.awaitPartition("t", 1, 1)
			c.produce("t", "copied later", "copied later too")
			commit(3)
			c.start(2).awaitHealthy()
			c.awaitCommitted("g", "t", 3)

			c.stop(2)
			c.awaitPartition("t", 1, 1)
			c.produce("t", "only on 1", "only on 1 too")
			commit(5)
			c.stop(1)
			c.start(2)
			if !isAutomatic {
				c.electUnclean("t")
			}
			c.produce("t", "new", "newer", "newest")
			c.start(1)
			c.awaitCommitted("g", "t", 3)
			commit(6)
			c.awaitCommitted("g", "t", 6)
		})
	}
}

func TestCluster_ASnapshotOfTheMetadataSuspendsDeletion(t *testing.T) {
	c := newCluster(t, 1).start(1)
	isSuspended := func() bool {
		log, err := meta.Open(c.ctx, c.node(1).Meta.Join(), meta.Options{})
		require.NoError(t, err)
		defer func() { require.NoError(t, log.Close()) }()
		return topicview.SuspendsDeletion(log.View())
	}
	restore := c.snapshotMetadata()
	c.stop(1)
	c.start(1).stop(1)
	require.False(t, isSuspended())
	restore()
	c.start(1)
	require.True(t, isSuspended())
}
