package node_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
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

	"github.com/tidemark-io/tidemark/internal/base/network"
	"github.com/tidemark-io/tidemark/internal/engine/group/lag"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/trafficapi"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// zones is a simulated cluster whose node N is in the rack zone-N. It counts the bytes on all connections between two zones.
type zones struct {
	t       *testing.T
	nodes   []*simulatedNode
	u       *topicUser // in no zone
	disk    *walDisk
	dial    func(ctx context.Context, network, address string) (net.Conn, error)
	crossed atomic.Int64
	wrap    atomic.Pointer[func(net.Conn) net.Conn] // if set, of new connections between zones
}

// walDisk counts the reads of WAL objects, and can refuse them. It also counts the accesses to staged objects.
type walDisk struct {
	vfs.FS
	reads   atomic.Int64
	refuses atomic.Bool
	staged  atomic.Int64
	// These are the time.Duration of a read and of a write of the WAL.
	latency, writeLatency atomic.Int64
}

func (d *walDisk) Open(name string, mode vfs.Mode) (vfs.File, error) {
	if mode == vfs.ReadOnly && strings.Contains(name, "/wal/") {
		d.reads.Add(1)
		<-time.After(time.Duration(d.latency.Load()))
		if d.refuses.Load() {
			return nil, fmt.Errorf("%s is out of reach", name)
		}
	}
	if strings.Contains(name, "/staged/") {
		d.staged.Add(1)
	}
	return d.FS.Open(name, mode)
}

// Link completes a PUT that must not replace an object.
func (d *walDisk) Link(from, to string) error {
	if strings.Contains(to, "/wal/") {
		<-time.After(time.Duration(d.writeLatency.Load()))
	}
	return d.FS.Link(from, to)
}

type countedConn struct {
	net.Conn
	bytes *atomic.Int64
}

func (c countedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.bytes.Add(int64(n))
	return n, err
}

func (c countedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.bytes.Add(int64(n))
	return n, err
}

func startZones(t *testing.T, c node.Config, login ...kgo.Opt) *zones {
	z := &zones{t: t, disk: &walDisk{FS: memfs.New()}, dial: network.Dial}
	network.Dial = z.dialCounted // for the nodes
	c.Rack, c.Store, c.DefaultReplicationFactor = "zone-", storeName, 3
	c.Cluster.Enabled, c.Cluster.SharedStore = true, true
	z.nodes = startSimulatedNodes(t, z.disk, c, 3)
	<-time.After(5 * time.Second) // until each knows the others
	z.u = z.nodes[0].user(append(login, kgo.Dialer(z.dial))...)
	return z
}

func (z *zones) dialCounted(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := z.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	if wrap := z.wrap.Load(); wrap != nil {
		conn = (*wrap)(conn)
	}
	return countedConn{conn, &z.crossed}, nil
}

// userIn returns a client on a machine in the zone of a node.
func (z *zones) userIn(id int32, options ...kgo.Opt) *topicUser {
	local := z.nodes[id-1]
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if address == local.Addrs().Kafka.String() {
			return z.dial(ctx, network, address)
		}
		return z.dialCounted(ctx, network, address)
	}
	return local.user(append([]kgo.Opt{kgo.Dialer(dial), kgo.Rack(fmt.Sprint("zone-", id))}, options...)...)
}

// writeSteadily writes one record of 20 kB to each partition every 100 ms.
func (z *zones) writeSteadily(u *topicUser, topic string, partitions int32, rounds int) {
	round := 0
	every(100*time.Millisecond, time.Duration(rounds)*100*time.Millisecond, func() {
		for p := range partitions {
			value := fmt.Appendf(nil, "%d/%05d%20000s", p, round, "")
			u.client.Produce(u.ctx, &kgo.Record{Topic: topic, Partition: p, Value: value}, func(_ *kgo.Record, err error) {
				if err != nil {
					z.t.Error(err)
				}
			})
		}
		round++
	})
	require.NoError(z.t, u.client.Flush(u.ctx))
}

// expectSteady reads what writeSteadily has written.
func (z *zones) expectSteady(u *topicUser, partitions int32, rounds int) {
	next := map[int32]int{}
	for left := int(partitions) * rounds; left > 0; {
		ctx, cancel := context.WithTimeout(u.ctx, time.Minute)
		fetches := u.client.PollFetches(ctx)
		cancel()
		if err := fetches.Err(); err != nil {
			z.t.Errorf("%d records are missing: %v", left, err)
			return
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if got, want := strings.TrimSpace(string(r.Value)), fmt.Sprintf("%d/%05d", r.Partition, next[r.Partition]); got != want {
				z.t.Errorf("got %s, want %s", got, want)
			}
			next[r.Partition]++
			left--
		})
	}
}

func TestConsumersOfAnObjectTopicReadInTheirZonesAndShareTheirGETs(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const partitions, rounds, bytes = 6, 100, 6 * 100 * 20_000
		var c node.Config
		c.Streams.UploadInterval = 3 * time.Second
		z := startZones(t, c)
		require.NoError(t, z.u.create("t", partitions, objectStorage))
		var consumers sync.WaitGroup
		for _, zone := range []int32{1, 1, 2, 3} {
			u := z.userIn(zone, kgo.ConsumeTopics("t"))
			consumers.Go(func() { z.expectSteady(u, partitions, rounds) })
		}
		<-time.After(5 * time.Second)
		z.crossed.Store(0)
		z.disk.reads.Store(0)
		z.writeSteadily(z.u, "t", partitions, rounds)
		consumers.Wait()
		t.Logf("at the end of the log, %d of %d bytes crossed, with %d GETs of the WAL", z.crossed.Load(), 4*bytes, z.disk.reads.Load())
		require.Less(t, z.crossed.Load(), int64(4*bytes/100))
		require.Positive(t, z.disk.reads.Load())
		require.LessOrEqual(t, z.disk.reads.Load(), int64(3*2*45), "each node gets the other two's four objects a second")

		<-time.After(5 * time.Minute)
		z.crossed.Store(0)
		z.expectSteady(z.userIn(2, kgo.ConsumeTopics("t")), partitions, rounds)
		require.Less(t, z.crossed.Load(), int64(bytes/100), "from data objects")
	})
}

func TestAConsumerOutsideTheLeadersZoneWaitsOneGETLonger(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const rounds, get = 50, 40 * time.Millisecond
		z := startZones(t, node.Config{})
		_, leader, other := z.createOne("t")
		z.disk.latency.Store(int64(get))
		var arrivals [2][]time.Time
		var consumers sync.WaitGroup
		for i, zone := range []int32{leader, other} {
			u := z.userIn(zone, kgo.ConsumeTopics("t"))
			consumers.Go(func() {
				for len(arrivals[i]) < rounds && u.ctx.Err() == nil {
					u.client.PollFetches(u.ctx).EachRecord(func(*kgo.Record) { arrivals[i] = append(arrivals[i], time.Now()) })
				}
			})
		}
		<-time.After(5 * time.Second)
		z.writeSteadily(z.u, "t", 1, rounds)
		consumers.Wait()
		var longest time.Duration
		for round := range rounds {
			longest = max(longest, arrivals[1][round].Sub(arrivals[0][round]))
		}
		require.InDelta(t, get.Milliseconds(), longest.Milliseconds(), 5)
	})
}

func TestMeasuringALagCarriesNoLargeBatchBetweenZones(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		var c node.Config
		c.Streams.UploadInterval = 3 * time.Second
		z := startZones(t, c)
		topic, _, other := z.createOne("t")
		writer := z.nodes[0].user(kgo.Dialer(z.dial), kgo.TransactionalID("a"))
		require.NoError(t, writer.client.BeginTransaction())
		writer.produce("t", 0, stagedValue)
		require.NoError(t, writer.client.EndTransaction(writer.ctx, kgo.TryCommit))
		read := lag.ClientReader(z.userIn(other).client, kadm.TopicDetails{"t": topic})
		for _, age := range []time.Duration{time.Second, 20 * time.Second} { // before and after the upload
			<-time.After(age)
			z.crossed.Store(0)
			began := time.Now()
			atRecord := &lag.Position{Topic: "t", Committed: 0, End: 2}
			atMarker := &lag.Position{Topic: "t", Committed: 1, End: 2}
			lag.Measure(z.u.ctx, []*lag.Position{atRecord, atMarker}, read)
			require.EqualValues(t, 2, atRecord.Lag)
			require.Zero(t, atMarker.Lag)
			require.Less(t, z.crossed.Load(), int64(len(stagedValue)))
			require.Less(t, time.Since(began), 100*time.Millisecond, "it does not wait for more records")
		}
	})
}

// fetch asks one node for partition 0, as a consumer in the zone of another, or in none for 0.
func (z *zones) fetch(from, zone int32, topic kadm.TopicDetail, offset int64, isolation int8, maxBytes int32) kmsg.FetchResponseTopicPartition {
	return z.u.fetchIn(from, zone, topic, offset, isolation, maxBytes).Topics[0].Partitions[0]
}

func (u *topicUser) fetchIn(from, zone int32, topic kadm.TopicDetail, offset int64, isolation int8, maxBytes int32) *kmsg.FetchResponse {
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = offset, maxBytes
	req := kmsg.NewPtrFetchRequest()
	req.IsolationLevel, req.MinBytes, req.MaxWaitMillis, req.SessionEpoch = isolation, 1, 100, -1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic.Topic, TopicID: topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	if zone > 0 {
		req.Rack = fmt.Sprint("zone-", zone)
	}
	resp, err := req.RequestWith(u.ctx, u.client.Broker(int(from)))
	require.NoError(u.t, err)
	return resp
}

// createOne creates an object topic with one partition, and returns it with its leader and another node.
func (z *zones) createOne(name string, settings ...string) (topic kadm.TopicDetail, leader, other int32) {
	require.NoError(z.t, z.u.create(name, 1, append(settings, objectStorage)...))
	<-time.After(time.Second)
	topics, err := z.u.admin.ListTopics(z.u.ctx, name)
	require.NoError(z.t, err)
	leader = topics[name].Partitions[0].Leader
	return topics[name], leader, leader%3 + 1
}

func TestARelayShowsWhatItsLeaderShows(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(sweep.Seed(t), 0))
		var c node.Config
		c.Streams.UploadInterval = 5 * time.Second
		z := startZones(t, c)
		topic, leader, relay := z.createOne("t")
		writers := []*topicUser{z.userIn(1, kgo.TransactionalID("a")), z.userIn(2, kgo.TransactionalID("b"))}
		isOpen := make([]bool, len(writers))
		compared, aborts := 0, 0
		for step := range 80 {
			switch w := random.IntN(len(writers)); {
			case step%30 == 29:
				ends, err := z.u.admin.ListEndOffsets(z.u.ctx, "t")
				require.NoError(t, err)
				_, err = z.u.admin.DeleteRecords(z.u.ctx, kadm.OffsetsList{{Topic: "t", At: ends["t"][0].Offset / 2}}.Offsets())
				require.NoError(t, err)
			case isOpen[w] && random.IntN(2) == 0:
				require.NoError(t, writers[w].client.EndTransaction(z.u.ctx, random.IntN(2) == 0))
				isOpen[w] = false
			default:
				if !isOpen[w] {
					require.NoError(t, writers[w].client.BeginTransaction())
					isOpen[w] = true
				}
				writers[w].produce("t", 0, fmt.Sprint(step))
			}
			<-time.After(300 * time.Millisecond)
			for range 4 {
				offset, isolation, maxBytes := random.Int64N(int64(step+3)), int8(random.IntN(2)), []int32{1, 1 << 20}[random.IntN(2)]
				want, got := z.fetch(leader, 0, topic, offset, isolation, maxBytes), z.fetch(relay, relay, topic, offset, isolation, maxBytes)
				if want.ErrorCode != 0 {
					require.Equal(t, kerr.NotLeaderForPartition.Code, got.ErrorCode, "only the leader resets an offset")
					continue
				}
				require.Zero(t, got.ErrorCode)
				require.Equal(t, len(want.RecordBatches) > 0, len(got.RecordBatches) > 0)
				if n := min(len(want.RecordBatches), len(got.RecordBatches)); n < max(len(want.RecordBatches), len(got.RecordBatches)) {
					require.Equal(t, want.RecordBatches[:n], got.RecordBatches[:n], "one has stopped at the end of an object")
					continue
				}
				require.Equal(t, want, got)
				compared += len(got.RecordBatches)
				aborts += len(got.AbortedTransactions)
			}
		}
		require.Positive(t, compared)
		require.Positive(t, aborts)
	})
}

func TestARelayHoldsBackRecordsThatAreNotDue(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		z := startZones(t, node.Config{})
		_, _, relay := z.createOne("t", "delivery.mode=scheduled")
		due := time.Now().Add(time.Minute)
		require.NoError(t, z.u.client.ProduceSync(z.u.ctx, &kgo.Record{Topic: "t", Value: []byte("later"), Timestamp: due}).FirstErr())
		require.Equal(t, []string{"later"}, z.userIn(relay, kgo.ConsumeTopics("t")).poll(1))
		require.WithinRange(t, time.Now(), due.Add(-time.Millisecond), due.Add(3*time.Second))
	})
}

func TestTheLeaderKeepsTheConsumersThatNoRelayCanServe(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		z := startZones(t, node.Config{})
		topic, leader, relay := z.createOne("t")
		require.ElementsMatch(t, []int32{1, 2, 3}, topic.Partitions[0].Replicas)
		z.u.produce("t", 0, "a", "b")
		var named []int32
		for _, offset := range []int64{0, 0, 0, 0, 0, 0, 1} {
			named = append(named, z.fetch(leader, relay, topic, offset, 0, 1).PreferredReadReplica)
		}
		require.Equal(t, []int32{relay, relay, relay, relay, relay, -1, relay}, named, "a consumer that keeps coming back gets its records")

		require.NoError(t, z.u.alter("t", "cleanup.policy=compact"))
		<-time.After(time.Second)
		require.NotEmpty(t, z.fetch(leader, relay, topic, 0, 0, 1).RecordBatches)
		require.Equal(t, kerr.NotLeaderForPartition.Code, z.fetch(relay, relay, topic, 0, 0, 1).ErrorCode)
		compacted, leader, _ := z.createOne("c", "cleanup.policy=compact")
		require.Equal(t, []int32{leader}, compacted.Partitions[0].Replicas, "it lists only the zone that serves it")
	})
}

func TestTheTrafficThatCrossesIsListedWithItsRemedy(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		z := startZones(t, node.Config{})
		require.NoError(t, z.u.create("disk", 3))
		require.NoError(t, z.u.create("t", 3, objectStorage))
		<-time.After(time.Second)
		z.writeSteadily(z.userIn(1, kgo.ClientID("keyed,rack=zone-1")), "t", 3, 10)
		z.writeSteadily(z.userIn(1, kgo.ClientID("nameless")), "disk", 3, 10)
		z.expectSteady(z.userIn(2, kgo.ClientID("tuned"), kgo.ConsumeTopics("t")), 3, 10)
		z.expectSteady(z.userIn(2, kgo.ClientID("untuned"), kgo.ConsumeTopics("t"), kgo.Rack("")), 3, 10)
		<-time.After(time.Minute)
		flows, err := trafficapi.Fetch(z.u.ctx, z.u.client)
		require.NoError(t, err)
		rates, remedies := map[string]float64{}, map[string]string{}
		for _, f := range flows {
			name := f.Topic + " " + f.Client
			if f.Kind == "replicate" {
				name = f.Topic + " replicas"
			}
			rates[name] += f.BytesPerSecond
			remedies[name] = f.Remedy
		}
		require.Len(t, rates, 4, "%v", rates)
		whole := rates["t untuned"]
		require.InEpsilon(t, 3*10*20_000/70.0, whole, 0.15)
		require.InEpsilon(t, whole*2/3, rates["t keyed,rack=zone-1"], 0.05)
		require.InEpsilon(t, whole*2, rates["disk replicas"], 0.05)
		require.Contains(t, remedies["t untuned"], "client.rack")
		require.Contains(t, remedies["disk nameless"], "rack=ZONE")
		require.Contains(t, remedies["disk replicas"], "topic move disk --to object")

		<-time.After(10 * time.Minute)
		flows, err = trafficapi.Fetch(z.u.ctx, z.u.client)
		require.NoError(t, err)
		require.Empty(t, flows)
	})
}
