package integration

import (
	"cmp"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// shrunkToOne returns a cluster in which node 1 is the last in-sync replica of t, and node 3 the only eligible one.
func shrunkToOne(t *testing.T) *testCluster {
	c := newCluster(t, 3).start(allNodes...)
	c.create("t", map[string]string{"min.insync.replicas": "2", "tidemark.flush": "os"}, allNodes)
	c.produce("t", "a")
	c.node(2).Stop()
	c.awaitPartition("t", 1, 1, 3)
	c.produce("t", "b")
	c.node(3).Stop()
	c.awaitPartition("t", 1, 1)
	return c
}

func TestCluster_EligibleReplicaLeadsWhenTheLastInSyncOneFails(t *testing.T) {
	for name, fault := range map[string]func(*testCluster){
		"gone for good": func(*testCluster) {},
		"wiped disk": func(c *testCluster) {
			c.node(1).FS = memfs.New()
			c.start(1)
		},
		"lost page cache": func(c *testCluster) {
			require.NoError(c, vfs.WriteFileAtomic(c.node(1).FS, segment("t"), nil))
			c.start(1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := shrunkToOne(t)
			c.kill(1)
			fault(c)
			c.start(2).start(3).produce("t", "c")
			c.expect("t", []string{"a", "b", "c"})
		})
	}
}

func TestCluster_NothingIsCommittedWhileReplicasAreEligible(t *testing.T) {
	c := shrunkToOne(t)
	client := c.client(kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.LeaderAck()))
	require.NoError(t, client.ProduceSync(c.ctx, &kgo.Record{Topic: "t", Value: []byte("c")}).FirstErr())
	ends, err := c.admin().ListEndOffsets(c.ctx, "t")
	require.NoError(t, cmp.Or(err, ends.Error()))
	require.EqualValues(t, 2, ends["t"][0].Offset)

	describe := kmsg.NewPtrDescribeTopicPartitionsRequest()
	describe.Topics = []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: "t"}}
	described, err := describe.RequestWith(c.ctx, client)
	require.NoError(t, err)
	require.Equal(t, []int32{3}, described.Topics[0].Partitions[0].EligibleLeaderReplicas)

	_, err = c.admin().AlterTopicConfigs(c.ctx, []kadm.AlterConfig{{Name: "min.insync.replicas", Value: new("1")}}, "t")
	require.NoError(t, err)
	c.expect("t", []string{"a", "b", "c"})
}

func TestCluster_ByDefaultOnlyAPartitionOfThreeReplicasNeedsTwoCopies(t *testing.T) {
	c := newCluster(t, 3).start(allNodes...)
	c.create("three", nil, allNodes)
	c.create("two", nil, []int32{1, 2})
	c.create("chosen", map[string]string{"min.insync.replicas": "1"}, allNodes)
	c.node(2).Stop()
	c.node(3).Stop()
	for topic, want := range map[string]error{"three": kerr.NotEnoughReplicas, "two": nil, "chosen": nil} {
		c.awaitPartition(topic, 1, 1)
		client := c.client(kgo.DisableIdempotentWrite(), kgo.RecordRetries(1))
		require.ErrorIs(t, client.ProduceSync(c.ctx, &kgo.Record{Topic: topic}).FirstErr(), want, topic)
	}

	described, err := c.admin().DescribeTopicConfigs(c.ctx, "three", "two")
	require.NoError(t, err)
	shown := map[string]string{}
	for _, topic := range described {
		for _, setting := range topic.Configs {
			if setting.Key == "min.insync.replicas" && setting.Source == kmsg.ConfigSourceDefaultConfig {
				shown[topic.Name] = setting.MaybeValue()
			}
		}
	}
	require.Equal(t, map[string]string{"three": "2", "two": "1"}, shown)
}
