package integration

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/service/cluster"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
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

// stallable lets the test hold all syncs of a node, from its next start on.
func (c *testCluster) stallable(id int32) (stall, release func()) {
	var stalled atomic.Bool
	released := make(chan struct{})
	c.node(id).Wrap = func(base vfs.FS) vfs.FS {
		return faultfs.New(base, func(op faultfs.Op) faultfs.Fault {
			if op.Kind != faultfs.OpSync || !stalled.Load() {
				return faultfs.Fault{}
			}
			return faultfs.Fault{Hook: func() { <-released }}
		})
	}
	release = sync.OnceFunc(func() { close(released) })
	c.Cleanup(release)
	return func() { stalled.Store(true) }, release
}

func TestCluster_ANodeWhoseDiskHangsLeavesItsPartitionsToTheOthers(t *testing.T) {
	c := newCluster(t, 2)
	stall, release := c.stallable(1)
	c.start(1, 2).create("t", nil, []int32{1, 2})
	c.produce("t", "a")
	stall()
	sick := c.node(1).Node()
	select {
	case <-sick.Done():
	case <-c.ctx.Done():
	}
	require.ErrorIs(t, sick.Err(), cluster.ErrDiskStalled)
	c.awaitPartition("t", 2, 2)
	c.produce("t", "b")

	release()
	_ = c.node(1).TryStop(context.Background()) // it was fenced
	c.start(1).awaitHealthy()
	c.kill(2)
	c.expect("t", []string{"a", "b"})
}

func TestCluster_DisksThatAllHangAreReportedAndNothingMoves(t *testing.T) {
	c := newCluster(t, 2)
	stallFirst, releaseFirst := c.stallable(1)
	stallSecond, releaseSecond := c.stallable(2)
	c.start(1, 2).create("t", nil, []int32{1, 2})
	c.produce("t", "a")
	stallFirst()
	stallSecond()
	c.await(func(b *kgo.Broker) (any, bool) {
		s, err := clusterstatus.Check(c.ctx, b)
		if err != nil {
			return err, false
		}
		return s, s.StalledDisks() == 2 && !s.Healthy()
	})
	releaseFirst()
	releaseSecond()
	c.produce("t", "b")
	c.awaitPartition("t", 1, 1, 2)
}
