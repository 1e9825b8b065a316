package integration

import (
	"path"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

const positionFile = nodetest.DataDir + "/tidemark.metadata-position"

// snapshotMetadata copies the metadata log as etcd's own snapshot would. restore puts the copy in its place.
func (c *testCluster) snapshotMetadata() (restore func()) {
	from, copied := c.node(1).Meta.Join(), metatest.NewMemory("nodetest")
	to := copied.Join()
	entries, err := from.Read(c.ctx, 1, 1000)
	require.NoError(c, err)
	for i, entry := range entries {
		require.NoError(c, to.Append(c.ctx, uint64(i+1), entry))
	}
	require.NoError(c, from.Close())
	require.NoError(c, to.Close())
	return func() {
		for _, m := range c.machines {
			m.Meta = copied
		}
	}
}

func (c *testCluster) stop(ids ...int32) {
	for _, id := range ids {
		c.node(id).Stop()
	}
}

// strayRecords returns the bytes of all segments in a node's stray directories.
func (c *testCluster) strayRecords(id int32) string {
	disk := c.node(id).FS
	dirs, err := disk.List(nodetest.DataDir)
	require.NoError(c, err)
	var records []byte
	for _, dir := range dirs {
		if !strings.HasSuffix(dir.Name(), "-stray") {
			continue
		}
		files, err := disk.List(path.Join(nodetest.DataDir, dir.Name()))
		require.NoError(c, err)
		for _, file := range files {
			data, err := vfs.ReadFile(disk, path.Join(nodetest.DataDir, dir.Name(), file.Name()))
			require.NoError(c, err)
			records = append(records, data...)
		}
	}
	return string(records)
}

func TestCluster_RestoredInSyncSetIsNotTrusted(t *testing.T) {
	c := newCluster(t, 3).start(allNodes...)
	c.create("t", nil, allNodes)
	c.produce("t", "a")
	restore := c.snapshotMetadata()
	c.stop(3)
	c.produce("t", "b")
	c.stop(1, 2)
	restore()
	c.start(3).awaitPartition("t", -1, allNodes...)
	c.stop(3) // a restart must not make it forget
	c.start(3, 2).awaitPartition("t", -1, allNodes...)
	c.start(1).produce("t", "c")
	c.expect("t", []string{"a", "b", "c"})
	c.awaitHealthy()
	require.Empty(t, c.strayRecords(1)+c.strayRecords(2)+c.strayRecords(3))
}

func TestCluster_AFailedStartAfterARestoreLeavesNoPartitionOffline(t *testing.T) {
	t.Run("at its listener", func(t *testing.T) { failStartsAfterARestore(t, func(*nodetest.Machine) {}) })
	t.Run("before its position is on the disk", func(t *testing.T) {
		failStartsAfterARestore(t, func(m *nodetest.Machine) { require.NoError(t, m.FS.Remove(positionFile)) })
	})
}

func failStartsAfterARestore(t *testing.T, afterFailure func(*nodetest.Machine)) {
	c := newCluster(t, 3).start(allNodes...)
	c.create("t", nil, allNodes)
	c.produce("t", "lost with the disks")
	c.stop(allNodes...)
	log, err := meta.Open(c.ctx, c.node(1).Meta.Join(), meta.Options{})
	require.NoError(t, err)
	commands := []meta.Command{meta.PutKv{Key: "cluster/restored", Value: []byte("true")}} // as recover leaves the metadata
	for key := range log.View().List("cluster/position/") {
		commands = append(commands, meta.DeleteKv{Key: key})
	}
	_, err = log.Propose(c.ctx, commands...)
	require.NoError(t, err)
	require.NoError(t, log.Close())

	for _, m := range c.machines {
		m.FS = memfs.New()
		m.Config.Kafka = []node.Listener{{Listen: m.Addr()}} // the first listener has that address
		_, err := m.TryStart(c.ctx)
		require.Error(t, err)
		m.Config.Kafka = nil
		afterFailure(m)
	}
	c.start(allNodes...)
	log, err = meta.Open(c.ctx, c.node(1).Meta.Join(), meta.Options{})
	require.NoError(t, err)
	topic, _ := log.View().Topic("t")
	require.NoError(t, log.Close())
	require.NotEmpty(t, placement.Candidates(topic.Assignment(0)), "no replica is left to elect")
	c.awaitHealthy()
	c.produce("t", "a")
	c.expect("t", []string{"a"})
}

// unawareLeader returns a cluster in which node 2 leads t under restored metadata, without the record "only on 1". It lost
// power before the snapshot, so it cannot know.
func unawareLeader(t *testing.T) *testCluster {
	c := newCluster(t, 2).start(1, 2)
	c.create("t", nil, []int32{1, 2})
	c.produce("t", "a")
	old := c.node(2).FS.CrashClean()
	require.NoError(t, old.Remove(positionFile)) // it may advance before the snapshot
	restore := c.snapshotMetadata()
	c.stop(1) // advances its position without a wait
	c.start(1).awaitHealthy()
	c.kill(2)
	c.produce("t", "only on 1")
	c.kill(1)
	restore()
	c.node(2).FS = old
	c.start(2).awaitPartition("t", 2, 2)
	return c
}

func TestCluster_LongerLogThatReturnsLateStillLeads(t *testing.T) {
	c := unawareLeader(t)
	c.start(1).awaitPartition("t", 1, 1, 2)
	c.expect("t", []string{"a", "only on 1"})
}

func TestCluster_RecordsThatConflictWithNewerOnesAreSetAside(t *testing.T) {
	c := unawareLeader(t)
	c.produce("t", "newer")
	c.start(1).awaitPartition("t", 2, 1, 2)
	require.Contains(t, c.strayRecords(1), "only on 1")
	c.kill(2)
	c.expect("t", []string{"a", "newer"})
}

func TestCluster_WhatOnlyTheDisksKnowIsAdopted(t *testing.T) {
	c := newCluster(t, 2).start(1, 2)
	c.create("moved", nil, []int32{1})
	c.create("grown", nil, []int32{1})
	restore := c.snapshotMetadata()
	c.produce("moved", "a")
	require.NoError(t, c.reassign("moved", 2))
	c.awaitRemoved(1, "moved")
	c.create("new", nil, []int32{2, 1})
	c.produce("new", "b")
	_, err := c.admin().CreatePartitions(c.ctx, 1, "grown")
	require.NoError(t, err)
	require.NoError(t, c.client().ProduceSync(c.ctx, &kgo.Record{Topic: "grown", Partition: 1, Value: []byte("c")}).FirstErr())
	c.stop(1, 2)
	restore()

	c.start(1, 2).awaitHealthy()
	for topic, value := range map[string]string{"moved": "a", "new": "b", "grown": "c"} {
		c.expect(topic, []string{value})
	}
}

func TestCluster_ProducerIDsAndLeaderEpochsAreNotReused(t *testing.T) {
	c := newCluster(t, 1)
	now := time.Now()
	c.node(1).Config.Now = func() time.Time { return now } // so that only the detection skips ids
	c.start(1).create("t", nil, []int32{1})
	restore := c.snapshotMetadata()
	epoch := func() int32 {
		topics, err := c.admin().ListTopics(c.ctx, "t")
		require.NoError(t, err)
		return topics["t"].Partitions[0].LeaderEpoch
	}
	for range 5 {
		c.stop(1)
		c.start(1)
	}
	c.produce("t", "before")
	before := epoch()
	c.stop(1)
	restore()
	c.start(1).produce("t", "after")
	c.expect("t", []string{"before", "after"})
	require.Greater(t, epoch(), before)
}

func TestCluster_UncleanElectionKeepsWhatItLoses(t *testing.T) {
	c := newCluster(t, 2).start(1, 2)
	c.create("t", nil, []int32{1, 2})
	c.stop(2)
	c.produce("t", "only on 1")
	c.stop(1)
	c.start(2).await(func(*kgo.Broker) (any, bool) {
		err := c.elect(kadm.ElectLiveReplica, "t")
		return err, err == nil
	})
	c.start(1).awaitStatus((*clusterstatus.Status).Healthy)
	c.awaitPartition("t", 2, 1, 2)
	require.Contains(t, c.strayRecords(1), "only on 1")
}
