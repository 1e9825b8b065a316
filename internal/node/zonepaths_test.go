package node_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
)

// set changes a setting of the cluster, and waits until every node has it.
func (z *zones) set(name, value string) {
	require.NoError(z.t, z.u.setForCluster(name, value))
	<-time.After(time.Second)
}

func TestAProducerWithoutIdempotenceKeepsItsOrderWhenItsPathChanges(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		z := startZonesWithWrites(t, 3)
		client := []kgo.Opt{kgo.SeedBrokers(z.nodes[0].Addrs().Kafka.String()), kgo.Dialer(z.dial), kgo.ClientID("app,rack=zone-2")}
		book := ledger.New("t")
		load, err := ledger.StartLoad(book, ledger.LoadOptions{Client: client, Writers: []ledger.Writer{{Pipelined: true, MinBytes: 20_000, MaxBytes: 20_000}}})
		require.NoError(t, err)
		defer load.Close()
		require.NoError(t, book.WaitAcks(z.u.ctx, 200))
		require.Positive(t, z.disk.staged.Load())
		for _, topics := range []string{"other", "t", "other"} {
			z.set(backend.ZoneWrites, topics)
			require.NoError(t, book.WaitAcks(z.u.ctx, book.Acks()+200))
		}
		require.Zero(t, book.Unknowns(), "nothing has failed")
		require.NoError(t, load.Stop(z.u.ctx))
		report, err := book.Verify(z.u.ctx, client...)
		require.NoError(t, err)
		require.NoError(t, report.Err())
	})
}

// unsequencedRequest is produceRequest for a producer without idempotence.
func unsequencedRequest(t *testing.T, topic kadm.TopicDetail, value string) *kmsg.ProduceRequest {
	builder := batch.NewBuilder(batch.BuilderOptions{})
	builder.Add(time.Now().UnixMilli(), nil, []byte(value))
	records, err := builder.Build()
	require.NoError(t, err)
	req := produceRequest(t, topic, 0, 0, "")
	req.Topics[0].Partitions[0].Records = records
	return req
}

func TestOnlyTheFirstBatchOnANewPathWaits(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		z := startZones(t, node.Config{})
		topic, leader, proxy := z.createOne("t")
		z.set(backend.ZoneWrites, "t")
		waits := func(u *topicUser, to int32) bool {
			began := time.Now()
			require.NoError(t, u.produceAt(to, unsequencedRequest(t, topic, "")))
			return time.Since(began) > time.Second
		}
		u, other := z.proxied(proxy), z.userIn(proxy, kgo.ClientID(fmt.Sprint("other,rack=zone-", proxy)))
		require.False(t, waits(u, proxy))
		require.False(t, waits(other, leader), "another producer")
		require.False(t, waits(z.proxied(proxy), proxy), "another connection on the same path")
		require.True(t, waits(u, leader))
		require.False(t, waits(u, leader))
		require.False(t, waits(z.proxied(proxy), leader), "the former path is forgotten")
		require.True(t, waits(u, proxy), "and a return to it is a change")
	})
}

func TestABatchWithoutASequenceDoesNotFollowARefusedOneThatItsProducerHasNotSeen(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		z := startZones(t, node.Config{})
		topic, leader, proxy := z.createOne("t")
		z.set(backend.ZoneWrites, "t")
		u := z.proxied(proxy)
		send := func(to int32, value string, tags kmsg.Tags) error {
			req := unsequencedRequest(t, topic, value)
			req.TimeoutMillis, req.UnknownTags = 1000, tags
			return u.produceAt(to, req)
		}
		timeOut := func(to int32, tags kmsg.Tags) {
			z.disk.writeLatency.Store(int64(2 * time.Second))
			require.ErrorIs(t, send(to, "slow", tags), kerr.RequestTimedOut)
			z.disk.writeLatency.Store(0)
		}
		var none kmsg.Tags
		require.NoError(t, send(proxy, "first", none))

		timeOut(proxy, none)
		require.ErrorIs(t, send(proxy, "unaware", none), io.EOF, "it was sent before the refusal can have arrived")
		<-time.After(5 * time.Second)

		timeOut(proxy, none)
		<-time.After(5 * time.Second)
		require.NoError(t, send(proxy, "retry", none), "on the same connection")

		// The leader cannot know what a proxy's client has seen.
		var ofProxy kmsg.Tags
		ofProxy.Set(kafkaext.ForwardedTag, []byte{0})
		ofProxy.Set(kafkaext.ProducerTag, bytes.Repeat([]byte{1}, 32))
		timeOut(leader, ofProxy)
		<-time.After(5 * time.Second)
		require.ErrorIs(t, send(leader, "staged meanwhile", ofProxy), kerr.RequestTimedOut)

		u = z.userIn(leader, kgo.ClientID("tidemark-node-9,rack=zone-9"), kgo.AlwaysRetryEOF())
		require.Error(t, send(leader, "of a proxy that is not alive", ofProxy))

		require.Equal(t, []string{"first", "slow", "slow", "retry", "slow"}, z.userIn(leader, kgo.ConsumeTopics("t")).poll(5))
	})
}

// heldConn delays a write of the value "first" until release is closed.
type heldConn struct {
	net.Conn
	release <-chan struct{}
}

func (c heldConn) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("first")) {
		<-c.release
	}
	return c.Conn.Write(b)
}

func TestABatchThatAProxyDeliversAfterItsTimeoutIsNotStoredBehindLaterOnes(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		z := startZones(t, node.Config{})
		topic, leader, proxy := z.createOne("t")
		z.set(backend.ZoneWrites, "t")
		send := func(u *topicUser, to int32, value string) error {
			req := unsequencedRequest(t, topic, value)
			req.TimeoutMillis = 2000
			return u.produceAt(to, req)
		}
		release := make(chan struct{})
		direct, proxied := z.u, z.proxied(proxy)
		z.wrap.Store(new(func(conn net.Conn) net.Conn { return heldConn{conn, release} }))
		late := make(chan error, 1)
		go func() { late <- send(proxied, proxy, "first") }()
		<-time.After(2 * time.Second)
		require.NoError(t, send(direct, leader, "first"))
		require.NoError(t, send(direct, leader, "second"))
		close(release)
		require.ErrorIs(t, <-late, kerr.RequestTimedOut)

		<-time.After(time.Second)
		require.NoError(t, send(proxied, proxy, "third"))
		require.Equal(t, []string{"first", "second", "third"}, z.userIn(leader, kgo.ConsumeTopics("t")).poll(3))
	})
}

func TestAClientIsToldTheSameLeadersWhateverItAsks(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		z := startZonesWithWrites(t, 3)
		u := z.proxied(1, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.TransactionalID("a"), kgo.TransactionTimeout(10*time.Minute))
		var below kadm.Offsets
		require.NoError(t, u.client.BeginTransaction())
		for p := range int32(3) {
			u.produce("t", p, "a", "b")
			below.AddOffset("t", p, 1, -1)
		}

		producers, err := u.admin.DescribeProducers(u.ctx, below.TopicsSet())
		require.NoError(t, err)
		require.Len(t, producers.SortedProducers(), 3)
		open := producers.SortedProducers()[0]
		aborted, err := u.admin.WriteTxnMarkers(u.ctx, kadm.TxnMarkers{
			ProducerID: open.ProducerID, ProducerEpoch: open.ProducerEpoch, CoordinatorEpoch: open.CoordinatorEpoch, Topics: below.TopicsSet(),
		})
		require.NoError(t, err)
		aborted.EachPartition(func(p kadm.TxnMarkersPartitionResponse) { require.NoError(t, p.Err) })
		stable, err := u.admin.ListCommittedOffsets(u.ctx, "t")
		require.NoError(t, err)
		stable.Each(func(o kadm.ListedOffset) { require.EqualValues(t, 3, o.Offset) })

		deleted, err := u.admin.DeleteRecords(u.ctx, below)
		require.NoError(t, err)
		require.Len(t, deleted.Sorted(), 3)
		for _, p := range deleted.Sorted() {
			require.NoError(t, p.Err)
			require.EqualValues(t, 1, p.LowWatermark)
		}
		zero := kgo.NewOffset().At(0)
		outOfRange := z.proxied(1, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: zero, 1: zero, 2: zero}}))
		require.Equal(t, []string{"b", "b", "b"}, outOfRange.poll(3))

		require.Equal(t, map[int32]bool{1: true}, u.leaders())
		require.Equal(t, map[int32]bool{1: true}, u.leadersAmong(nil), "in a list of all topics")
	})
}

func TestANodeThatLagsSendsNoProducerBackToItsFormerProxy(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		z := startZonesWithWrites(t, 3)
		u := z.proxied(1)
		require.Equal(t, map[int32]bool{1: true}, u.leaders())
		for _, n := range z.nodes {
			n.lagsBehind.Store(true)
		}
		z.set(backend.ZoneTools, "monitor") // the last change that is notified
		// The change is answered only once every node has it, so the nodes are asked between its commit and its answer.
		var asks sync.WaitGroup
		asks.Go(func() { assert.NoError(t, z.u.setForCluster(backend.ZoneWrites, "other")) })
		synctest.Wait()
		for node := range 3 {
			asks.Go(func() {
				req := kmsg.NewPtrMetadataRequest()
				req.Topics = []kmsg.MetadataRequestTopic{{Topic: new("t")}}
				resp, err := req.RequestWith(u.ctx, u.client.Broker(node+1))
				if !assert.NoError(t, err) {
					return
				}
				var leaders []int32
				for _, p := range resp.Topics[0].Partitions {
					leaders = append(leaders, p.Leader)
				}
				assert.ElementsMatch(t, []int32{1, 2, 3}, leaders, "according to node %d", node+1)
			})
		}
		asks.Wait()
	})
}

func TestAZoneComesFromTheClientIDOrTheAddressExceptForTools(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		z := startZonesWithWrites(t, 3)
		require.ErrorIs(t, z.u.setForCluster(backend.ZoneNetworks, "127.0.0.1=zone-2"), kerr.InvalidRequest)
		require.ErrorIs(t, z.u.setForCluster(backend.ZoneTools, "a*b"), kerr.InvalidRequest)
		z.set(backend.ZoneNetworks, "10.0.0.0/8=zone-1,127.0.0.0/8=zone-2")
		z.set(backend.ZoneTools, "monitor,probe-*")
		actual := map[int32]bool{1: true, 2: true, 3: true}
		for id, want := range map[string]map[int32]bool{
			"app":               {2: true},
			"app,rack=zone-3":   {3: true},
			"app,rack=zone-3-1": {3: true},
			"app,rack=zone-3-StreamThread-1-producer": {3: true},
			"app,rack=zone-31":                        {2: true},
			"app,rack=elsewhere":                      {2: true},
			"adminclient-1":                           actual,
			"kafka_exporter":                          actual,
			"tidemark-cli":                            actual,
			"monitor":                                 actual,
			"monitor,rack=zone-3":                     actual,
			"probe-7":                                 actual,
			"monitoring":                              {2: true},
		} {
			u := z.userIn(1, kgo.ClientID(id))
			require.Equal(t, want, u.leaders(), id)
			require.Equal(t, want, u.leadersAmong(nil), id)
		}
		z.set(backend.ZoneWrites, "other")
		require.Equal(t, actual, z.u.leaders())
	})
}

// moveLeader gives partition 0 another leader, and a higher epoch.
func (z *zones) moveLeader(topic string, replicas ...int32) {
	z.reassign(topic, 1, replicas...)
	require.Equal(z.t, map[int32]bool{replicas[0]: true}, z.u.leaders())
}

func (z *zones) reassign(topic string, partitions int32, replicas ...int32) {
	var moves kadm.AlterPartitionAssignmentsReq
	for p := range partitions {
		moves.Assign(topic, p, replicas)
	}
	moved, err := z.u.admin.AlterPartitionAssignments(z.u.ctx, moves)
	require.NoError(z.t, err)
	require.NoError(z.t, moved.Error())
	<-time.After(30 * time.Second)
}

func TestAFetchThatNamesItsLastEpochIsAnsweredInItsZoneAsByTheLeader(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		z := startZones(t, node.Config{})
		topic, former, leader := z.createOne("t")
		local := leader%3 + 1
		z.set(backend.ZoneWrites, "t")
		z.u.produce("t", 0, "a", "b")
		z.moveLeader("t", leader, former, local)
		z.u.produce("t", 0, "c", "d")
		listed, err := z.u.admin.ListTopics(z.u.ctx, "t")
		require.NoError(t, err)
		current := listed["t"].Partitions[0].LeaderEpoch
		require.Positive(t, current)
		fetch := func(u *topicUser, from int32, rack string, offset int64, lastEpoch int32) kmsg.FetchResponseTopicPartition {
			p := kmsg.NewFetchRequestTopicPartition()
			p.FetchOffset, p.LastFetchedEpoch, p.PartitionMaxBytes = offset, lastEpoch, 1
			req := kmsg.NewPtrFetchRequest()
			req.MinBytes, req.MaxWaitMillis, req.SessionEpoch, req.Rack = 1, 100, -1, rack
			req.Topics = []kmsg.FetchRequestTopic{{TopicID: topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
			resp, err := req.RequestWith(u.ctx, u.client.Broker(int(from)))
			require.NoError(t, err)
			return resp.Topics[0].Partitions[0]
		}
		proxied, rack := z.proxied(local), fmt.Sprint("zone-", local)
		outcomes := map[string]bool{}
		for offset := range int64(6) {
			for lastEpoch := int32(-1); lastEpoch <= current+1; lastEpoch++ {
				at := fmt.Sprint("offset ", offset, " after epoch ", lastEpoch)
				want := fetch(z.u, leader, "", offset, lastEpoch)
				require.Equal(t, want, fetch(proxied, local, "", offset, lastEpoch), at)
				byRack := fetch(z.u, local, rack, offset, lastEpoch)
				if want.ErrorCode != 0 || want.DivergingEpoch.Epoch >= 0 {
					require.Equal(t, kerr.NotLeaderForPartition.Code, byRack.ErrorCode, at)
					outcomes[fmt.Sprint("error ", want.ErrorCode)] = true
					continue
				}
				require.Equal(t, want, byRack, at)
				require.Equal(t, local, fetch(z.u, leader, rack, offset, lastEpoch).PreferredReadReplica, at)
			}
		}
		require.Len(t, outcomes, 2, "out of range, and diverged")
		require.EqualValues(t, -1, fetch(proxied, former, "", 0, -1).CurrentLeader.LeaderID, "no hint leads past the proxy")
	})
}

func TestAShareConsumerWorksThroughItsProxy(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const partitions, rounds = 6, 10
		z := startZonesWithWrites(t, partitions)
		u := z.proxied(1, kgo.ShareGroup("g"), kgo.ConsumeTopics("t"), kgo.ShareMaxRecords(4), kgo.ShareMaxRecordsStrict(),
			kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { assert.NoError(t, results.Error()) }))
		idle, stop := context.WithTimeout(u.ctx, 15*time.Second) // a new group starts at the end
		defer stop()
		require.ErrorIs(t, u.client.PollFetches(idle).Err(), context.DeadlineExceeded)
		z.writeSteadily(z.u, "t", partitions, rounds)
		ctx, cancel := context.WithTimeout(u.ctx, 25*time.Second) // no record waits for its lock to end
		defer cancel()
		accepted := map[string]int{}
		for len(accepted) < partitions*rounds {
			fetches := u.client.PollFetches(ctx)
			require.NoError(t, fetches.Err(), "after %v", accepted)
			require.LessOrEqual(t, fetches.NumRecords(), 4)
			fetches.EachRecord(func(r *kgo.Record) {
				if r.Offset == 3 && r.DeliveryCount() == 1 {
					r.Ack(kgo.AckRelease)
					return
				}
				r.Ack(kgo.AckAccept)
				accepted[strings.TrimSpace(string(r.Value))]++
			})
			require.NoError(t, u.client.FlushAcks(u.ctx))
		}
		require.Equal(t, map[int32]bool{1: true}, u.leaders())
		u.client.Close()

		// The leaders have the acknowledgements, so a member without a zone gets only what is new, also after the locks would have ended.
		<-time.After(time.Minute)
		z.u.produce("t", 1, "new")
		require.Equal(t, []string{"new"}, z.userIn(2, kgo.ShareGroup("g"), kgo.ConsumeTopics("t")).poll(1))
		for value, count := range accepted {
			require.Equal(t, 1, count, value)
		}
		require.Equal(t, "none: share groups read from the leader", z.remedies()["app,rack=zone-1"])
	})
}
