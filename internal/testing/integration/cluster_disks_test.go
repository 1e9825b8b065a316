package integration

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
)

func TestCluster_AnOldCopyOfADiskDoesNotWinAgainstAnEligibleReplica(t *testing.T) {
	c := newCluster(t, 3).start(allNodes...)
	c.create("t", map[string]string{"min.insync.replicas": "2"}, []int32{3, 2, 1})
	c.produce("t", "in the copy")
	c.stop(3)
	old := c.node(3).FS.CrashClean()
	c.start(3).awaitHealthy()
	c.produce("t", "newer")
	c.stop(1, 2)
	c.awaitPartition("t", 3, 3)
	c.kill(3)
	c.node(3).FS = old

	c.start(3).awaitPartition("t", -1)
	c.start(2).awaitPartition("t", 2, 2, 3)
	c.expect("t", []string{"in the copy", "newer"})
	require.Contains(t, c.strayRecords(3), "in the copy")
	c.start(1).awaitHealthy()
	c.stop(2, 1)
	c.expect("t", []string{"in the copy", "newer"})
}

func TestCluster_AnOldCopyOfTheOnlyReplicaLeadsOnlyOnRequest(t *testing.T) {
	c := newCluster(t, 1).start(1)
	c.create("t", nil, []int32{1})
	c.produce("t", "in the copy")
	old := c.node(1).FS.CrashClean()
	c.produce("t", "lost")
	c.stop(1)
	c.start(1).stop(1) // a start waits until its position is confirmed
	c.node(1).FS = old
	c.start(1).awaitPartition("t", -1)
	c.electUnclean("t")
	c.produce("t", "new")
	c.expect("t", []string{"in the copy", "new"})
}

// electUnclean waits until a replica has reported its log.
func (c *testCluster) electUnclean(topic string) {
	require.Eventually(c, func() bool { return c.elect(kadm.ElectLiveReplica, topic) == nil }, clusterTimeout, 20*time.Millisecond)
}
