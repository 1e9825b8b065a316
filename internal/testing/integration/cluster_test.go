package integration

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
)

// clusterTimeout bounds waits that end only when something is wrong.
const clusterTimeout = patience

// testCluster is whole nodes in this process, on disks in memory.
type testCluster struct {
	*testing.T
	ctx      context.Context
	machines []*nodetest.Machine
}

// newCluster returns machines that are switched off.
func newCluster(t *testing.T, size int) *testCluster {
	parallel(t)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	c := &testCluster{T: t, ctx: ctx, machines: nodetest.NewCluster(t, size)}
	for _, m := range c.machines {
		m.Config.SQL.Disabled = true // which spares each start a run of Python
		m.Config.Groups.OffsetsPartitions, m.Config.Transactions.Partitions = 3, 3
		m.Config.Log = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})).With("on", m.Config.NodeID)
	}
	t.Cleanup(func() { // quicker than one handover after another
		for _, m := range c.machines {
			m.CutPower(nodetest.Cut{})
		}
	})
	return c
}

func (c *testCluster) node(id int32) *nodetest.Machine { return c.machines[id-1] }

// start lets each node finish what its start has left to the background, such as becoming the controller and checking the others for
// the first time. On virtual time, that would otherwise race with all steps of the test that take no time.
func (c *testCluster) start(ids ...int32) *testCluster {
	for _, id := range ids {
		c.node(id).Start()
		tick()
	}
	return c
}

// kill cuts the power of all the nodes at the same time.
func (c *testCluster) kill(ids ...int32) {
	var all sync.WaitGroup
	if len(ids) == len(c.machines) {
		c.node(1).Meta.Crash()
	}
	for _, id := range ids {
		all.Go(func() { c.node(id).CutPower(nodetest.Cut{Seed: uint64(id)}) })
	}
	all.Wait()
}

func (c *testCluster) addrs() (addrs []string) {
	for _, m := range c.machines {
		if m.Node() != nil {
			addrs = append(addrs, m.Addr())
		}
	}
	return addrs
}

func (c *testCluster) options() []kgo.Opt {
	return []kgo.Opt{
		kgo.SeedBrokers(c.addrs()...), kgo.MetadataMinAge(10 * time.Millisecond), kgo.FetchMaxWait(100 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 30 * time.Millisecond }),
	}
}

func (c *testCluster) client(o ...kgo.Opt) *kgo.Client {
	client, err := newKafkaClient(slices.Concat(c.options(), []kgo.Opt{kgo.RecordPartitioner(kgo.ManualPartitioner())}, o)...)
	require.NoError(c, err)
	c.Cleanup(client.Close)
	return client
}

func (c *testCluster) admin() *kadm.Client { return kadm.NewClient(c.client()) }

// create makes a topic with one partition for each list of replicas.
func (c *testCluster) create(topic string, settings map[string]string, replicas ...[]int32) {
	t := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: -1, ReplicationFactor: -1}
	for i, list := range replicas {
		t.ReplicaAssignment = append(t.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: list})
	}
	for name, value := range settings {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, t)
	resp, err := req.RequestWith(c.ctx, c.client())
	require.NoError(c, err)
	require.NoError(c, kerr.ErrorForCode(resp.Topics[0].ErrorCode))
}

func (c *testCluster) produce(topic string, values ...string) {
	c.Helper()
	client := c.client(kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))
	for _, v := range values {
		require.NoError(c, client.ProduceSync(c.ctx, &kgo.Record{Topic: topic, Value: []byte(v)}).FirstErr())
	}
}

// expect reads a topic from its start.
func (c *testCluster) expect(topic string, want []string, o ...kgo.Opt) {
	c.Helper()
	client := c.client(append(o, kgo.ConsumeTopics(topic))...)
	defer client.Close()
	var got []string
	for len(got) < len(want) && c.ctx.Err() == nil {
		client.PollFetches(c.ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	require.Equal(c, want, got)
}

// await polls every running node until all of them satisfy f.
func (c *testCluster) await(f func(*kgo.Broker) (seen any, ok bool)) {
	c.Helper()
	client := c.client()
	defer client.Close()
	deadline, _ := c.ctx.Deadline()
	for _, b := range client.SeedBrokers() {
		for seen, ok := f(b); !ok; seen, ok = f(b) {
			<-time.After(20 * time.Millisecond)
			if time.Until(deadline) <= 0 { // a further call would show only that its context has ended
				c.Fatalf("timed out at %+v", seen)
			}
		}
	}
}

func (c *testCluster) awaitStatus(f func(*clusterstatus.Status) bool) (s *clusterstatus.Status) {
	c.Helper()
	c.await(func(b *kgo.Broker) (any, bool) {
		var err error
		s, err = clusterstatus.Fetch(c.ctx, b)
		if err != nil {
			return err, false
		}
		return s, s != nil && f(s)
	})
	return s
}

func (c *testCluster) awaitHealthy() *clusterstatus.Status {
	c.Helper()
	return c.awaitStatus(func(s *clusterstatus.Status) bool { return s.Healthy() && s.Reassigning == 0 })
}

// awaitPartition waits for the leader and the in-sync replicas of a topic's first partition.
func (c *testCluster) awaitPartition(topic string, leader int32, inSync ...int32) {
	c.Helper()
	c.await(func(b *kgo.Broker) (any, bool) {
		req := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
		resp, err := req.RequestWith(c.ctx, b)
		if err != nil || len(resp.Topics[0].Partitions) == 0 {
			return err, false
		}
		p := resp.Topics[0].Partitions[0]
		slices.Sort(p.ISR)
		return p, p.Leader == leader && slices.Equal(p.ISR, inSync)
	})
}

func (c *testCluster) elect(how kadm.ElectLeadersHow, topic string) error {
	results, err := c.admin().ElectLeaders(c.ctx, how, kadm.TopicsSet{topic: {0: {}}})
	return cmp.Or(err, results[topic][0].Err)
}

func (c *testCluster) reassign(topic string, replicas ...int32) error {
	results, err := c.admin().AlterPartitionAssignments(c.ctx, kadm.AlterPartitionAssignmentsReq{topic: {0: replicas}})
	return cmp.Or(err, results[topic][0].Err)
}

func (c *testCluster) configure(name, value string) {
	results, err := c.admin().AlterBrokerConfigs(c.ctx, []kadm.AlterConfig{{Name: name, Value: &value}})
	require.NoError(c, err)
	require.NoError(c, results[0].Err)
}

func segment(topic string) string {
	return nodetest.DataDir + "/" + topic + "-0/00000000000000000000.log"
}

func (c *testCluster) awaitRemoved(id int32, topic string) {
	require.Eventually(c, func() bool {
		_, err := c.node(id).FS.Stat(segment(topic))
		return errors.Is(err, fs.ErrNotExist)
	}, clusterTimeout, 10*time.Millisecond)
}
