package node_test

import (
	"fmt"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func startOnOneStore(t *testing.T, size int) ([]*nodetest.Machine, *topicUser) {
	machines := nodetest.NewCluster(t, size)
	nodetest.ShareStore(machines)
	var addrs []string
	for _, m := range machines {
		m.Config.Rack = fmt.Sprint("zone-", m.Config.NodeID)
		m.Config.TierInterval = 20 * time.Millisecond
		m.Start()
		addrs = append(addrs, m.Addr())
	}
	return machines, newTopicUser(t, addrs[0], kgo.SeedBrokers(addrs...))
}

func (u *topicUser) awaitTopic(topic string, ready func(kadm.PartitionDetails) bool) (partitions kadm.PartitionDetails) {
	u.t.Helper()
	require.Eventually(u.t, func() bool {
		topics, err := u.admin.ListTopics(u.ctx, topic)
		partitions = topics[topic].Partitions
		return err == nil && ready(partitions)
	}, time.Minute, 20*time.Millisecond)
	return partitions
}

func TestAWipedReplicaStartsAtTheEndOfTheTierAndTakesOver(t *testing.T) {
	machines, u := startOnOneStore(t, 2)
	_, err := u.admin.CreateTopic(u.ctx, 1, 2, map[string]*string{"remote.storage.enable": new("true"), "local.retention.ms": new("1")}, "t")
	require.NoError(t, err)
	inSync := func(n int) int32 {
		return u.awaitTopic("t", func(p kadm.PartitionDetails) bool { return len(p[0].ISR) == n })[0].Leader
	}
	id := inSync(2)
	leader, follower := machines[id-1], machines[2-id]
	segmentsOfFollower := func() (names []string) {
		entries, _ := follower.FS.List(nodetest.DataDir + "/t-0")
		for _, e := range entries {
			if path.Ext(e.Name()) == ".log" {
				names = append(names, e.Name())
			}
		}
		return names
	}
	onlyActive := []string{"00000000000000000002.log"}
	u.produce("t", 0, "a", "b")
	u.await(u.admin.ListLocalLogStartOffsets, "t", 2)
	require.Eventually(t, func() bool { return slices.Equal(onlyActive, segmentsOfFollower()) }, time.Minute, 10*time.Millisecond)

	require.NoError(t, u.alter("t", "local.retention.ms=-2"))
	follower.Stop()
	inSync(1)
	follower.FS = memfs.New()
	follower.Start()
	inSync(2)
	require.Equal(t, onlyActive, segmentsOfFollower())

	leader.CutPower(nodetest.Cut{})
	u.addr = follower.Addr()
	require.Equal(t, []string{"a", "b"}, u.consumer("t").poll(2))
	producers, err := newTopicUser(t, u.addr).admin.DescribeProducers(u.ctx, kadm.TopicsSet{"t": {0: {}}})
	require.NoError(t, err)
	require.Len(t, producers.SortedProducers(), 1)
	u.produce("t", 0, "c")
	require.NoError(t, newTopicUser(t, u.addr).alter("t", "local.retention.ms=1"))
	u.await(u.admin.ListLocalLogStartOffsets, "t", 3)
	require.Equal(t, []string{"a", "b", "c"}, u.consumer("t").poll(3))
}

func TestAnObjectTopicMovesBetweenNodesAndLosesNothing(t *testing.T) {
	machines, u := startOnOneStore(t, 3)
	require.NoError(t, u.create("t", 3, objectStorage))
	ledBy := func(nodes int) {
		u.awaitTopic("t", func(partitions kadm.PartitionDetails) bool {
			leaders := map[int32]bool{}
			for _, p := range partitions {
				leaders[p.Leader] = true
			}
			return !leaders[-1] && len(leaders) == nodes
		})
	}
	ledBy(3)
	l, seeds := ledger.New("t"), kgo.SeedBrokers(machines[2].Addr())
	load, err := ledger.StartLoad(l, ledger.LoadOptions{Client: []kgo.Opt{seeds, kgo.Rack("zone-3")}, Readers: 1})
	require.NoError(t, err)
	defer load.Close()
	for _, step := range []func(){
		func() {},
		func() { machines[0].CutPower(nodetest.Cut{}); ledBy(2) },
		func() { machines[1].Stop(); ledBy(1) },
		func() { machines[0].Start(); ledBy(2) },
	} {
		step()
		require.NoError(t, l.WaitAcks(u.ctx, l.Acks()+500))
	}
	require.NoError(t, load.Stop(u.ctx))
	report, err := l.Verify(u.ctx, seeds, kgo.Rack("zone-1"))
	require.NoError(t, err)
	require.NoError(t, report.Err())
}

func TestAClusterWithoutASharedStoreRefusesObjectAndTieredTopics(t *testing.T) {
	machines := nodetest.NewCluster(t, 2)
	for _, m := range machines {
		m.Start()
	}
	u := newTopicUser(t, machines[1].Addr())
	for _, setting := range []string{objectStorage, "remote.storage.enable=true"} {
		require.ErrorContains(t, u.create("t", 1, setting), "--store")
	}
}
