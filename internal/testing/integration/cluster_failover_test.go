package integration

import (
	"context"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

var allNodes = []int32{1, 2, 3}

func TestCluster_AcknowledgedRecordsSurvivePowerCutsOn300KeyedPartitions(t *testing.T) {
	sweep.OnlyWhole(t)
	const partitions = 300
	c := newCluster(t, 3).start(allNodes...)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute) // opening so many logs again takes minutes under the race detector
	defer cancel()
	c.ctx = ctx
	c.create("t", map[string]string{"segment.bytes": "1048576", "min.insync.replicas": "1"}, slices.Repeat([][]int32{allNodes, {2, 3, 1}, {3, 1, 2}}, partitions/3)...)
	book := ledger.New("t")
	load, err := ledger.StartLoad(book, ledger.LoadOptions{
		Client: c.options(), Readers: 1, Group: "g", Keep: 2000, Buffered: partitions / 3,
		Writers: []ledger.Writer{{Idempotent: true, Keyed: true, MaxBytes: 100}, {Keyed: true, MaxBytes: 100}},
	})
	require.NoError(t, err)
	defer load.Close()
	progress := func() { require.NoError(t, book.WaitAcks(c.ctx, book.Acks()+5*partitions)) }
	require.NoError(t, book.WaitCommit(c.ctx, "g"))
	for _, victims := range [][]int32{{1}, {2}, allNodes, {1, 3}} {
		progress()
		c.kill(victims...)
		if len(victims) < 3 {
			progress()
		}
		c.start(victims...).awaitHealthy()
	}
	require.NoError(t, load.Stop(c.ctx))
	report, err := book.Verify(c.ctx, c.options()...)
	require.NoError(t, err)
	require.NoError(t, report.Err())
}

func TestCluster_AnyReplicaServesEverythingAfterAllLostPower(t *testing.T) {
	c := newCluster(t, 3).start(allNodes...)
	c.create("one-copy", map[string]string{"min.insync.replicas": "1"}, allNodes)
	c.create("two-copies", nil, allNodes)
	c.produce("one-copy", "a", "b")
	c.produce("two-copies", "a", "b")
	c.kill(allNodes...)
	c.start(3).expect("one-copy", []string{"a", "b"})
	c.start(2).expect("two-copies", []string{"a", "b"})
}

func TestCluster_ReplicaThatLostRecordsNeverLeads(t *testing.T) {
	rewrite := func(c *testCluster, edit func([]byte) []byte) {
		data, err := vfs.ReadFile(c.node(1).FS, segment("t"))
		require.NoError(c, err)
		require.NoError(c, vfs.WriteFileAtomic(c.node(1).FS, segment("t"), edit(data)))
	}
	for name, damage := range map[string]func(*testCluster){
		"wiped disk":        func(c *testCluster) { c.node(1).FS = memfs.New() },
		"removed directory": func(c *testCluster) { require.NoError(c, vfs.RemoveAll(c.node(1).FS, path.Dir(segment("t")))) },
		"shortened log":     func(c *testCluster) { rewrite(c, func(b []byte) []byte { return b[:len(b)/2] }) },
		"torn log":          func(c *testCluster) { rewrite(c, func(b []byte) []byte { return b[:len(b)-5] }) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 2)
			c.node(1).Config.HighWatermarkCheckpoint = time.Millisecond
			c.start(1, 2).create("t", nil, []int32{1, 2})
			c.produce("t", "a", "b")
			require.Eventually(t, func() bool {
				said, _ := logdir.ReadCheckpoints(c.node(1).FS.CrashClean(), nodetest.DataDir)
				return said.HighWatermarks[logdir.Partition{Topic: "t"}] == 2
			}, clusterTimeout, 10*time.Millisecond)
			c.kill(1, 2)
			damage(c)
			c.start(1).awaitPartition("t", -1, 2)
			c.node(1).Stop() // a clean restart must not make it forget
			c.start(1).awaitPartition("t", -1, 2)
			c.start(2).awaitPartition("t", 2, 1, 2)
			c.kill(2)
			c.expect("t", []string{"a", "b"})
		})
	}
}

func TestCluster_UncleanElectionHappensOnlyOnRequest(t *testing.T) {
	c := newCluster(t, 2).start(1, 2)
	c.create("asked", nil, []int32{1, 2})
	c.create("allowed", map[string]string{"unclean.leader.election.enable": "true"}, []int32{1, 2})
	c.produce("asked", "a")
	c.node(2).Stop()
	c.produce("asked", "lost", "lost too")
	c.kill(1)
	c.start(2).awaitPartition("allowed", 2, 2)
	c.awaitPartition("asked", -1, 1)
	require.ErrorIs(t, c.elect(kadm.ElectPreferredReplica, "asked"), kerr.PreferredLeaderNotAvailable)
	c.await(func(*kgo.Broker) (any, bool) {
		err := c.elect(kadm.ElectLiveReplica, "asked")
		return err, err == nil
	})
	c.produce("asked", "b")

	c.start(1).awaitPartition("asked", 2, 1, 2)
	c.kill(1, 2)
	c.start(1).expect("asked", []string{"a", "b"})
}

func TestCluster_TooFewInSyncReplicasRefuseAcksAll(t *testing.T) {
	c := newCluster(t, 2).start(1, 2)
	c.create("t", map[string]string{"min.insync.replicas": "2"}, []int32{1, 2})
	c.kill(2)
	c.awaitPartition("t", 1, 1)
	send := func(value string, acks kgo.Acks) error {
		client := c.client(kgo.DisableIdempotentWrite(), kgo.RequiredAcks(acks), kgo.RecordRetries(1))
		return client.ProduceSync(c.ctx, &kgo.Record{Topic: "t", Value: []byte(value)}).FirstErr()
	}
	require.ErrorIs(t, send("refused", kgo.AllISRAcks()), kerr.NotEnoughReplicas)
	require.NoError(t, send("a", kgo.LeaderAck()))
	c.start(2).produce("t", "b")
	c.expect("t", []string{"a", "b"})
}

func TestCluster_LeaderWithAFailedDiskResigns(t *testing.T) {
	c := newCluster(t, 2).start(1, 2)
	c.create("t", nil, []int32{1, 2})
	c.produce("t", "a")
	c.node(1).FS.Kill()
	c.produce("t", "b")
	c.awaitPartition("t", 2, 2)
	c.expect("t", []string{"a", "b"})
}

func TestCluster_LastReplicaRestoredFromAnOldCopyDoesNotLead(t *testing.T) {
	c := newCluster(t, 2)
	for _, m := range c.machines {
		m.Config.Cluster.SessionTimeout = time.Hour // elections wait for both logs
	}
	c.start(1, 2).create("t", nil, []int32{1, 2})
	c.produce("t", "a")
	old := c.node(1).FS.CrashClean()
	require.NoError(t, old.Remove(positionFile)) // so that only the logs show its age
	c.produce("t", "b")
	c.node(2).Stop()
	c.node(1).Stop()
	c.node(1).FS = old
	c.start(1, 2).expect("t", []string{"a", "b"})
}
