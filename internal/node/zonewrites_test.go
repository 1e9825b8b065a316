package node_test

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/topic/staging"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/vfs"
)

func (u *topicUser) setForCluster(name, value string) error {
	results, err := u.admin.AlterBrokerConfigs(u.ctx, []kadm.AlterConfig{{Name: name, Value: &value}})
	require.NoError(u.t, err)
	return results[0].Err
}

func startZonesWithWrites(t *testing.T, partitions int32) *zones {
	z := startZones(t, node.Config{})
	require.NoError(t, z.u.create("t", partitions, objectStorage))
	require.NoError(t, z.u.setForCluster(backend.ZoneWrites, "t, other"))
	<-time.After(time.Second)
	return z
}

// proxied returns a client that names its zone only in its id.
func (z *zones) proxied(zone int32, options ...kgo.Opt) *topicUser {
	return z.userIn(zone, append(options, kgo.Rack(""), kgo.ClientID(fmt.Sprint("app,rack=zone-", zone)))...)
}

func (z *zones) stagedDir() string {
	cluster, err := z.u.admin.BrokerMetadata(z.u.ctx)
	require.NoError(z.t, err)
	return path.Join(storeName, staging.Prefix, cluster.Cluster)
}

func (z *zones) staged() (names []string) {
	entries, _ := z.disk.List(z.stagedDir())
	for _, e := range entries {
		if e.Name()[0] != '.' {
			names = append(names, e.Name())
		}
	}
	return names
}

// leaders returns the nodes that a client is told lead the partitions of t.
func (u *topicUser) leaders() map[int32]bool {
	return u.leadersAmong([]kmsg.MetadataRequestTopic{{Topic: new("t")}})
}

// leadersAmong is leaders with a request for some topics, or for all if they are nil.
func (u *topicUser) leadersAmong(topics []kmsg.MetadataRequestTopic) map[int32]bool {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = topics
	resp, err := req.RequestWith(u.ctx, u.client)
	require.NoError(u.t, err)
	leaders := map[int32]bool{}
	i := slices.IndexFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool { return *t.Topic == "t" })
	for _, p := range resp.Topics[i].Partitions {
		leaders[p.Leader] = true
	}
	return leaders
}

func TestAProducersRecordsReachTheirLeadersThroughTheStore(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const partitions, rounds = 30, 20
		z := startZonesWithWrites(t, partitions)
		u := z.proxied(1, kgo.ProducerLinger(200*time.Millisecond))
		require.Equal(t, map[int32]bool{1: true}, u.leaders())
		require.Len(t, z.u.leaders(), 3, "a client without a zone")
		require.NoError(t, z.u.create("other", partitions, objectStorage))
		z.writeSteadily(u, "other", partitions, 8) // the first bytes cross, until the node has seen their rate
		z.crossed.Store(0)
		z.writeSteadily(u, "t", partitions, rounds)
		t.Logf("%d of %d bytes crossed", z.crossed.Load(), partitions*rounds*20_000)
		require.Less(t, z.crossed.Load(), int64(partitions*rounds*20_000/100))

		z.crossed.Store(0)
		z.expectSteady(z.proxied(1, kgo.ConsumeTopics("t")), partitions, rounds)
		require.Less(t, z.crossed.Load(), int64(partitions*rounds*20_000/100), "the same client id also reads in its zone")
		require.Len(t, u.leaders(), 1)

		<-time.After(6 * time.Second)
		require.Empty(t, z.staged())
		require.NoError(t, z.disk.MkdirAll(z.stagedDir()))
		require.NoError(t, vfs.WriteFileAtomic(z.disk, z.stagedDir()+"/0000000000000001-1", []byte("left by a crash")))
		require.Len(t, z.staged(), 1)
		<-time.After(21 * time.Minute)
		require.Empty(t, z.staged())
	})
}

func TestSmallWritesThroughAProxyAreNotStagedAndKeepTheirOrder(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		z := startZonesWithWrites(t, 3)
		var want []string
		for i, options := range [][]kgo.Opt{
			{}, {kgo.TransactionalID("a")}, {kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.NoAck())},
		} {
			u := z.proxied(2, options...)
			if i == 1 {
				require.NoError(t, u.client.BeginTransaction())
			}
			values := []string{fmt.Sprint(i, "a"), fmt.Sprint(i, "b")}
			for p := range int32(3) {
				u.produce("t", p, values...)
			}
			if i == 1 {
				require.NoError(t, u.client.EndTransaction(u.ctx, kgo.TryCommit))
			}
			want = append(want, values...)
			require.Empty(t, z.staged())
		}
		for p := range int32(3) {
			from := map[string]map[int32]kgo.Offset{"t": {p: kgo.NewOffset().AtStart()}}
			require.Equal(t, want, z.userIn(3, kgo.ConsumePartitions(from), kgo.FetchIsolationLevel(kgo.ReadCommitted())).poll(len(want)))
		}
	})
}

// produceRequest has one batch of one record for partition 0.
func produceRequest(t *testing.T, topic kadm.TopicDetail, producer int64, sequence int32, value string) *kmsg.ProduceRequest {
	builder := batch.NewBuilder(batch.BuilderOptions{HasProducer: true, ProducerID: producer, BaseSequence: sequence})
	builder.Add(time.Now().UnixMilli(), nil, []byte(value))
	records, err := builder.AppendTo(nil)
	require.NoError(t, err)
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, 10_000
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic.Topic, TopicID: topic.ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: records}}}}
	return req
}

// produceAt sends a request once, and returns the error of its batch or of the connection.
func (u *topicUser) produceAt(node int32, req *kmsg.ProduceRequest) error {
	resp, err := req.RequestWith(u.ctx, u.client.Broker(int(node)))
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// stagedValue is large enough to be staged by itself.
var stagedValue = strings.Repeat(" ", 400_000)

func TestAProducersLaterBatchesDoNotOvertakeItsFirstOnAnotherPath(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		z := startZones(t, node.Config{})
		topic, leader, proxy := z.createOne("t")
		require.NoError(t, z.u.setForCluster(backend.ZoneWrites, "t"))
		<-time.After(time.Second)
		otherProxy := proxy%3 + 1
		send := func(to int32, producer int64, sequence int32, padding string) error {
			return z.proxied(to).produceAt(to, produceRequest(t, topic, producer, sequence, fmt.Sprint(producer, "/", sequence, padding)))
		}

		// As Java's producer does when Metadata names the leader while the proxy is still gathering the first batch.
		first := make(chan error, 1)
		go func() { first <- send(proxy, 1, 0, stagedValue) }()
		<-time.After(20 * time.Millisecond)
		require.ErrorIs(t, send(leader, 1, 1, ""), kerr.NotLeaderForPartition)
		require.NoError(t, <-first)
		require.NoError(t, send(leader, 1, 1, ""))

		// The first batch was lost with its proxy.
		require.ErrorIs(t, send(otherProxy, 2, 1, ""), kerr.NotLeaderForPartition)
		require.ErrorIs(t, send(leader, 2, 2, ""), kerr.NotLeaderForPartition)
		for sequence := range int32(3) {
			require.NoError(t, send(otherProxy, 2, sequence, ""))
		}

		// The partition has forgotten the producer.
		require.ErrorIs(t, send(proxy, 3, 7, ""), kerr.NotLeaderForPartition)
		require.NoError(t, send(proxy, 3, 7, ""))

		stored := z.userIn(leader, kgo.ConsumeTopics("t")).poll(6)
		require.Equal(t, []string{"1/0", "1/1", "2/0", "2/1", "2/2", "3/7"}, strings.Fields(strings.Join(stored, " ")))
	})
}

func TestWritesThroughAProxySurviveTheLossOfTheLeaderAndOfTheProxy(t *testing.T) {
	sweep.OnlyWhole(t)
	machines, u := startOnOneStore(t, 3)
	_, err := u.admin.CreateTopic(u.ctx, 3, 3, map[string]*string{"tidemark.storage": new("object")}, "t")
	require.NoError(t, err)
	require.NoError(t, u.setForCluster(backend.ZoneWrites, "*"))
	client := []kgo.Opt{kgo.SeedBrokers(machines[2].Addr()), kgo.ClientID("app,rack=zone-2")}
	l := ledger.New("t")
	load, err := ledger.StartLoad(l, ledger.LoadOptions{Client: client, Readers: 1, Buffered: 16, Writers: []ledger.Writer{
		{Idempotent: true, Keyed: true}, {LeaderAck: true}, {Idempotent: true, MinBytes: 50_000, MaxBytes: 100_000},
	}})
	require.NoError(t, err)
	defer load.Close()
	for _, step := range []func(){
		func() {},
		func() { machines[0].CutPower(nodetest.Cut{}) },
		func() { machines[0].Start() },
		func() { machines[1].CutPower(nodetest.Cut{}) },
		func() { machines[1].Start() },
	} {
		step()
		require.NoError(t, l.WaitAcks(u.ctx, l.Acks()+300))
	}
	require.NoError(t, load.Stop(u.ctx))
	report, err := l.Verify(u.ctx, client...)
	require.NoError(t, err)
	require.NoError(t, report.Err())
}

func TestProducersThatWaitInTurnsFillAGroupTogether(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const producers, rounds, size = 4, 30, 100_000
		z := startZones(t, node.Config{})
		topic, _, proxy := z.createOne("t")
		z.set(backend.ZoneWrites, "t")
		var producing sync.WaitGroup
		for producer := range int64(producers) {
			u := z.proxied(proxy)
			producing.Go(func() {
				for sequence := range int32(rounds) {
					if producer == 0 && sequence == rounds/2 { // the node has seen the rate, and that they wait
						z.crossed.Store(0)
					}
					if producer == 0 && sequence == rounds-1 { // before any has stopped
						assert.Less(t, z.crossed.Load(), int64(size))
					}
					assert.NoError(t, u.produceAt(proxy, produceRequest(t, topic, producer, sequence, stagedValue[:size])))
					<-time.After(time.Duration(producer) * 25 * time.Millisecond)
				}
			})
		}
		producing.Wait()
	})
}
