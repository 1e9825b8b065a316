package integration

import (
	"cmp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/vfs"
)

func TestCluster_SingleNodeGrowsIntoACluster(t *testing.T) {
	c := newCluster(t, 3)
	c.node(1).Config.Cluster.Enabled = false
	c.start(1).create("old", nil, []int32{1})
	c.produce("old", "a")
	require.NoError(t, c.admin().CommitAllOffsets(c.ctx, "g", kadm.Offsets{"old": {0: {At: 1}}}))
	c.node(1).Stop()

	for range 2 { // a refusal leaves nothing behind that admits the node later
		_, err := c.node(2).TryStart(c.ctx)
		require.ErrorAs(t, err, new(*node.RecordsElsewhereError))
	}
	c.node(1).Config.Cluster.Enabled = true
	_, err := c.start(1).admin().CreateTopic(c.ctx, 1, 3, nil, "new")
	require.NoError(t, err)
	c.produce("new", "b")
	c.start(2, 3).awaitPartition("new", 1, allNodes...)
	require.NoError(t, c.reassign("old", allNodes...))
	c.awaitStatus(func(s *clusterstatus.Status) bool { return s.Nodes[2].Replicas == s.Partitions && s.Reassigning == 0 })

	c.kill(1)
	c.expect("old", []string{"a"})
	c.expect("new", []string{"b"})
	offsets, err := c.admin().FetchOffsets(c.ctx, "g")
	require.NoError(t, err)
	require.EqualValues(t, 1, offsets["old"][0].At)
}

func TestCluster_AnotherNodeNeverServesAnUnreplicatedTopicEmpty(t *testing.T) {
	c := newCluster(t, 2).start(1, 2)
	c.create("t", nil, []int32{1})
	c.node(2).Stop()
	c.produce("t", "a")
	c.node(1).Stop()
	c.start(2).awaitPartition("t", -1, 1)
	c.start(1).expect("t", []string{"a"})
}

func TestCluster_StopHandsOverAndElectionHandsBack(t *testing.T) {
	c := newCluster(t, 3).start(allNodes...)
	c.create("t", nil, allNodes)
	require.ErrorIs(t, c.elect(kadm.ElectPreferredReplica, "t"), kerr.ElectionNotNeeded)
	c.node(1).Stop()
	c.awaitPartition("t", 2, 2, 3)
	c.start(1).awaitPartition("t", 2, allNodes...)
	require.NoError(t, c.elect(kadm.ElectPreferredReplica, "t"))
	c.awaitPartition("t", 1, allNodes...)
}

func TestCluster_ThrottledReassignmentCanBeListedCancelledAndFinished(t *testing.T) {
	c := newCluster(t, 3).start(allNodes...)
	c.create("t", map[string]string{"follower.replication.throttled.replicas": "*"}, []int32{1})
	values := []string{strings.Repeat("a", 1000), "b"}
	c.produce("t", values...)
	c.configure(backend.FollowerThrottledRate, "1")
	require.ErrorIs(t, c.reassign("t"), kerr.NoReassignmentInProgress)
	require.ErrorIs(t, c.reassign("t", 9), kerr.InvalidReplicaAssignment)

	require.NoError(t, c.reassign("t", 2))
	require.Eventually(t, func() bool {
		data, _ := vfs.ReadFile(c.node(2).FS, segment("t"))
		return len(data) > 0
	}, clusterTimeout, 10*time.Millisecond)
	c.awaitStatus(func(s *clusterstatus.Status) bool { return s.Reassigning == 1 })
	listed, err := c.admin().ListPartitionReassignments(c.ctx, kadm.TopicsSet{"t": {0: {}}})
	require.NoError(t, err)
	require.Equal(t, [][]int32{{2}, {1}}, [][]int32{listed["t"][0].AddingReplicas, listed["t"][0].RemovingReplicas})
	require.NoError(t, c.reassign("t"))
	c.awaitRemoved(2, "t")

	require.NoError(t, c.reassign("t", 3, 2))
	c.configure(backend.FollowerThrottledRate, "100000000")
	c.awaitPartition("t", 3, 2, 3)
	c.awaitRemoved(1, "t")
	c.expect("t", values)
}

func TestCluster_DrainedNodeEndsUpEmptyAndCanBeRemoved(t *testing.T) {
	c := newCluster(t, 3).start(allNodes...)
	c.create("t", nil, []int32{1, 2})
	c.produce("t", "a")
	c.configure(backend.DrainedNodes, "1")
	c.awaitPartition("t", 2, 2, 3)
	unregister := func() error {
		resp, err := (&kmsg.UnregisterBrokerRequest{BrokerID: 1}).RequestWith(c.ctx, c.client())
		require.NoError(t, err)
		return kerr.ErrorForCode(resp.ErrorCode)
	}
	require.ErrorIs(t, unregister(), kerr.InvalidRequest)
	c.node(1).Stop()
	c.awaitStatus(func(s *clusterstatus.Status) bool { return s.Nodes[0].State == "stopped" })
	require.NoError(t, unregister())
	c.kill(2)
	c.expect("t", []string{"a"})
}

func TestCluster_TopicRecreatedWhileANodeWasAwayStartsEmptyThere(t *testing.T) {
	c := newCluster(t, 2).start(1, 2)
	c.create("t", nil, []int32{1, 2})
	c.produce("t", "old", "older")
	c.kill(2)
	c.awaitPartition("t", 1, 1)
	_, err := c.admin().DeleteTopic(c.ctx, "t")
	require.NoError(t, err)
	_, err = c.admin().CreateTopic(c.ctx, 1, 2, nil, "t")
	require.NoError(t, err)
	grown, err := c.admin().CreatePartitions(c.ctx, 2, "t")
	require.NoError(t, cmp.Or(err, grown.Error()))
	c.produce("t", "new")
	require.Equal(t, 3, c.start(2).awaitHealthy().Nodes[1].Replicas)
	c.kill(1)
	c.expect("t", []string{"new"})
}

// fetchSource records which node sent records.
type fetchSource struct{ atomic.Int32 }

func (s *fetchSource) OnFetchBatchRead(from kgo.BrokerMetadata, _ string, _ int32, _ kgo.FetchBatchMetrics) {
	s.Store(from.NodeID)
}

func TestCluster_ConsumerReadsFromTheFollowerInItsRack(t *testing.T) {
	c := newCluster(t, 2)
	c.node(1).Config.Rack, c.node(2).Config.Rack = "a", "b"
	c.start(1, 2).create("t", nil, []int32{1, 2})
	c.produce("t", "x")
	for rack, want := range map[string]int32{"a": 1, "b": 2, "elsewhere": 1} {
		var source fetchSource
		c.expect("t", []string{"x"}, kgo.Rack(rack), kgo.WithHooks(&source))
		require.Equal(t, want, source.Load(), rack)
	}
}

func TestCluster_LocalDirectoryStoreIsRefusedForSeveralNodes(t *testing.T) {
	c := newCluster(t, 2).start(1)
	c.node(2).Config.Store = "objects"
	_, err := c.node(2).TryStart(c.ctx)
	require.ErrorContains(t, err, "node 2 uses a local directory as its --store")
}

func TestCluster_OfNodesThatStartTogetherWithLocalStoresOneIsAdmitted(t *testing.T) {
	c := newCluster(t, 3)
	errs := make([]error, len(c.machines))
	var starting sync.WaitGroup
	for i, m := range c.machines {
		m.Config.Store = "objects"
		starting.Go(func() { _, errs[i] = m.TryStart(c.ctx) })
	}
	starting.Wait()
	require.Len(t, c.addrs(), 1)
	for i, m := range c.machines {
		if m.Node() == nil {
			require.ErrorContains(t, errs[i], "uses a local directory as its --store")
			continue
		}
		m.Stop()
		m.Start()
	}
}

type lowDisk struct {
	vfs.FS
	low *atomic.Bool
}

func (d lowDisk) Space(string) (free, total int64, err error) {
	if d.low.Load() {
		return 0, 1 << 30, nil
	}
	return 1 << 29, 1 << 30, nil
}

func TestCluster_LeaderWithAFullDiskResigns(t *testing.T) {
	c := newCluster(t, 2)
	var low atomic.Bool
	c.node(1).Config.DiskReserve = 16 // every append checks the disk
	c.node(1).Wrap = func(base vfs.FS) vfs.FS { return lowDisk{base, &low} }
	c.start(1, 2).create("t", nil, []int32{1, 2})
	c.produce("t", "a")
	low.Store(true)
	c.produce("t", "b")
	c.awaitPartition("t", 2, 2)
	low.Store(false)
	c.awaitPartition("t", 2, 1, 2)
	c.expect("t", []string{"a", "b"})
}

func TestCluster_AReplicaBeingAddedDoesNotRaiseTheMinimum(t *testing.T) {
	c := newCluster(t, 2).start(1, 2)
	c.create("t", map[string]string{"min.insync.replicas": "2", "follower.replication.throttled.replicas": "*"}, []int32{1})
	c.produce("t", strings.Repeat("a", 1000), "b")
	c.configure(backend.FollowerThrottledRate, "1")
	require.NoError(t, c.reassign("t", 1, 2))
	require.Eventually(t, func() bool {
		data, _ := vfs.ReadFile(c.node(2).FS, segment("t"))
		return len(data) > 0
	}, clusterTimeout, 10*time.Millisecond)
	c.produce("t", "c")
}

func TestCluster_InternalTopicsGrowAfterTheirReassignmentIsCancelled(t *testing.T) {
	const offsets = "__consumer_offsets"
	c := newCluster(t, 2)
	for _, m := range c.machines {
		m.Config.Groups.OffsetsPartitions = 1
	}
	c.start(1).create("t", nil, []int32{1})
	admin := c.admin()
	for at := range int64(5) {
		require.NoError(t, admin.CommitAllOffsets(c.ctx, "g", kadm.Offsets{"t": {0: {At: at}}}))
	}
	altered, err := admin.AlterTopicConfigs(c.ctx, []kadm.AlterConfig{{Name: "leader.replication.throttled.replicas", Value: new("*")}}, offsets)
	require.NoError(t, err)
	require.NoError(t, altered[0].Err)
	c.configure(backend.LeaderThrottledRate, "1")
	c.start(2)
	require.Eventually(t, func() bool {
		data, _ := vfs.ReadFile(c.node(2).FS, segment(offsets))
		return len(data) > 0
	}, clusterTimeout, 10*time.Millisecond)
	require.NoError(t, c.reassign(offsets), "the leader's throttle keeps it running")
	c.configure(backend.LeaderThrottledRate, "100000000")
	c.awaitPartition(offsets, 1, 1, 2)
}
