package integration

import (
	"cmp"
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/rewindstate"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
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

func TestCluster_RewindsGoWithTheirTopicAlthoughANodeIsAway(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		c := newCluster(t, 2)
		nodetest.ShareStore(c.machines)
		c.start(1, 2)
		log, err := meta.Open(c.ctx, c.node(1).Meta.Join(), meta.Options{})
		require.NoError(t, err)
		defer func() { require.NoError(t, log.Close()) }()
		for topic, storage := range map[string]string{"disk": "disk", "object": "object", "kept": "disk"} {
			created, err := c.admin().CreateTopic(c.ctx, 1, -1, map[string]*string{"tidemark.storage": &storage}, topic)
			require.NoError(t, err)
			require.NoError(t, log.DoAll(c.ctx, rewindstate.Mark{Topic: meta.TopicID(created.ID)}.Record(1, 0, 0)...))
		}
		c.stop(2)
		deleted, err := c.admin().DeleteTopics(c.ctx, "disk", "object")
		require.NoError(t, cmp.Or(err, deleted.Error()))
		require.Eventually(t, func() bool { return len(maps.Collect(log.View().List("rewinds/"))) == 1 }, clusterTimeout, 20*time.Millisecond)
		kept, _ := log.View().Topic("kept")
		require.Len(t, rewindstate.Of(log.View(), kept, 0).Rewinds, 1)
	})
}
