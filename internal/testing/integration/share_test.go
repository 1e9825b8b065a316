package integration

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/sharepartition"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
)

// shareRig has the topic "jobs", the share group "g" that starts at its beginning, and a clock that can be set forward.
type shareRig struct {
	*testing.T
	ctx      context.Context
	machines []*nodetest.Machine
	client   *kgo.Client
	topic    [16]byte
	ahead    atomic.Int64
}

func newShareRig(t *testing.T, settings map[string]*string, machines ...*nodetest.Machine) *shareRig {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	s := &shareRig{T: t, ctx: ctx, machines: machines}
	for _, m := range machines {
		m.Config.Groups.OffsetsPartitions, m.Config.Transactions.Partitions = 1, 1
		m.Config.Now = func() time.Time { return time.Now().Add(time.Duration(s.ahead.Load())) }
		m.Start()
	}
	s.client = s.connect()
	created, err := kadm.NewClient(s.client).CreateTopic(ctx, int32(len(machines)), int16(len(machines)), settings, "jobs")
	require.NoError(t, err)
	s.topic = created.ID
	s.set("share.auto.offset.reset", "earliest")
	s.set("share.record.lock.duration.ms", "600000")
	return s
}

func (s *shareRig) connect(opts ...kgo.Opt) *kgo.Client {
	var seeds []string
	for _, m := range s.machines {
		seeds = append(seeds, m.Addr())
	}
	c, err := newKafkaClient(append(opts, kgo.SeedBrokers(seeds...), kgo.DefaultProduceTopic("jobs"), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(20*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }))...)
	require.NoError(s, err)
	s.Cleanup(c.Close)
	return c
}

func do[R kmsg.Response](s *shareRig, to kmsg.Requestor, req kmsg.Request) R {
	s.Helper()
	resp, err := to.Request(s.ctx, req)
	require.NoError(s, err)
	return resp.(R)
}

func (s *shareRig) set(name, value string) {
	require.Zero(s, do[*kmsg.IncrementalAlterConfigsResponse](s, s.client, &kmsg.IncrementalAlterConfigsRequest{
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
		}},
	}).Resources[0].ErrorCode)
}

// produce writes one batch for each delay.
func (s *shareRig) produce(delays ...time.Duration) {
	for _, d := range delays {
		require.NoError(s, s.client.ProduceSync(s.ctx, &kgo.Record{Value: []byte("x"), Timestamp: time.Now().Add(d)}).FirstErr())
	}
}

func (s *shareRig) heartbeat(group, member string, epoch int32) *kmsg.ShareGroupHeartbeatResponse {
	for {
		resp := do[*kmsg.ShareGroupHeartbeatResponse](s, s.client,
			&kmsg.ShareGroupHeartbeatRequest{GroupID: group, MemberID: member, MemberEpoch: epoch, SubscribedTopicNames: []string{"jobs"}})
		if resp.ErrorCode != kerr.CoordinatorLoadInProgress.Code {
			return resp
		}
	}
}

func (s *shareRig) requireProgress(start, lag int64) {
	s.Helper()
	got := kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{Lag: -1}
	for got.Lag < 0 { // unknown while an object topic opens
		got = do[*kmsg.DescribeShareGroupOffsetsResponse](s, s.client,
			&kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "g"}}}).Groups[0].Topics[0].Partitions[0]
	}
	require.Equal(s, []int64{start, lag}, []int64{got.StartOffset, got.Lag})
}

func (s *shareRig) cutPower() {
	s.machines[0].CutPower(nodetest.Cut{})
	s.machines[0].Start()
	s.client = s.connect()
}

// member sends the requests of a share session one by one.
type member struct {
	*shareRig
	own   *kgo.Client
	id    string
	node  int // that has the session
	epoch int32
}

func (s *shareRig) join(id string) *member {
	require.Zero(s, s.heartbeat("g", id, 0).ErrorCode)
	return &member{shareRig: s, own: s.connect(), id: id, node: 1}
}

// fetch waits for up to n records, and returns them as OFFSET#DELIVERY.
func (m *member) fetch(n int32) string {
	var got []string
	for got == nil {
		resp := do[*kmsg.ShareFetchResponse](m.shareRig, m.own.Broker(m.node), &kmsg.ShareFetchRequest{
			GroupID: new("g"), MemberID: &m.id, ShareSessionEpoch: m.epoch, MaxWaitMillis: 600_000, MaxBytes: 1 << 20, MaxRecords: n, ShareAcquireMode: 1,
			Topics: []kmsg.ShareFetchRequestTopic{{TopicID: m.topic, Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}}},
		})
		require.Zero(m, resp.ErrorCode)
		m.epoch++
		for _, r := range resp.Topics[0].Partitions[0].AcquiredRecords {
			for offset := r.FirstOffset; offset <= r.LastOffset; offset++ {
				got = append(got, fmt.Sprint(offset, "#", r.DeliveryCount))
			}
		}
	}
	return fmt.Sprint(got)
}

func (m *member) ack(first, last int64, types ...int8) error {
	resp := do[*kmsg.ShareAcknowledgeResponse](m.shareRig, m.own.Broker(m.node), &kmsg.ShareAcknowledgeRequest{
		GroupID: new("g"), MemberID: &m.id, ShareSessionEpoch: m.epoch, IsRenewAck: true,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: m.topic, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{
			AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}},
		}}}},
	})
	if resp.ErrorCode != 0 {
		return kerr.ErrorForCode(resp.ErrorCode)
	}
	m.epoch++
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

const accept, release, reject, renew = sharepartition.Accept, sharepartition.Release, sharepartition.Reject, sharepartition.Renew

func TestShare_AcknowledgementsAndDeliveryCountsSurviveAPowerCut(t *testing.T) {
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		s := newShareRig(t, nil, storage.New(t))
		s.set("share.delivery.count.limit", "2")
		s.produce(0, 0, 0, 0)
		a := s.join("a")
		require.Equal(t, "[0#1][1#1][2#1][3#1]", a.fetch(1)+a.fetch(1)+a.fetch(1)+a.fetch(1))
		require.NoError(t, a.ack(0, 2, release, accept, reject))
		s.cutPower()
		s.requireProgress(0, 2)
		b := s.join("b")
		require.Equal(t, "[0#2][3#1]", b.fetch(1)+b.fetch(1))
		b.own.Close() // releases both, and offset 0 has reached the limit
		require.Equal(t, "[3#2]", s.join("c").fetch(9))
	})
}

func TestShare_AStopOfTheServerDoesNotUseUpTheLastAttempt(t *testing.T) {
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		m := storage.New(t)
		s := newShareRig(t, nil, m)
		s.set("share.delivery.count.limit", "1")
		s.produce(0)
		require.Equal(t, "[0#1]", s.join("a").fetch(9))
		m.Stop()
		m.Start()
		s.client = s.connect()
		require.Equal(t, "[0#1]", s.join("b").fetch(9))
	})
}

func TestShare_ALockExpiresUnlessItIsRenewed(t *testing.T) {
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		s := newShareRig(t, nil, storage.New(t))
		s.produce(0, 0)
		a, b := s.join("a"), s.join("b")
		require.Equal(t, "[0#1 1#1]", a.fetch(9))
		s.ahead.Store(int64(5 * time.Minute))
		require.NoError(t, a.ack(0, 0, renew))
		s.ahead.Store(int64(10*time.Minute - 200*time.Millisecond))
		require.Equal(t, "[1#2]", b.fetch(9))
		require.ErrorIs(t, a.ack(0, 1, accept), kerr.InvalidRecordState)
		require.NoError(t, a.ack(0, 0, accept))
	})
}

func TestShare_StaleEpochsAndBadRangesGetKafkasCodes(t *testing.T) {
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		s := newShareRig(t, nil, storage.New(t))
		s.produce(0, 0, 0)
		a := s.join("a")
		require.ErrorIs(t, a.ack(0, 0, accept), kerr.InvalidShareSessionEpoch)
		a.fetch(9)
		for _, err := range []error{a.ack(1, 0, accept), a.ack(0, 2, accept, accept), a.ack(0, 0, 9), a.ack(0, 0), a.ack(-1, 0, accept), a.ack(0, 1<<63-1, accept)} {
			require.ErrorIs(t, err, kerr.InvalidRequest)
		}
		require.NoError(t, a.ack(1, 1, accept))
		require.ErrorIs(t, a.ack(1, 1, accept), kerr.InvalidRecordState)
		a.epoch--
		require.ErrorIs(t, a.ack(0, 0, accept), kerr.InvalidShareSessionEpoch)
		a.id = "stranger"
		require.ErrorIs(t, a.ack(0, 0, accept), kerr.ShareSessionNotFound)
		require.Equal(t, kerr.FencedMemberEpoch.Code, s.heartbeat("g", "a", 99).ErrorCode)
		require.Equal(t, kerr.UnknownMemberID.Code, s.heartbeat("g", "stranger", 1).ErrorCode)
		require.NoError(t, kadm.NewClient(s.client).CommitAllOffsets(s.ctx, "classic", kadm.OffsetsList{{Topic: "jobs"}}.Offsets()))
		require.Equal(t, kerr.GroupIDNotFound.Code, s.heartbeat("classic", "a", 0).ErrorCode)
	})
}

func TestShare_ADueRecordDoesNotWaitBehindOneThatIsDueLater(t *testing.T) {
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		s := newShareRig(t, map[string]*string{"delivery.mode": new("scheduled")}, storage.New(t))
		s.set("share.auto.offset.reset", "latest") // skips only what was due before
		s.produce(-time.Hour, 2*time.Hour, -time.Minute, time.Hour)
		a := s.join("a")
		require.Equal(t, "[2#1]", a.fetch(9))
		require.NoError(t, a.ack(2, 2, accept))
		s.cutPower()
		s.ahead.Store(int64(time.Hour))
		b := s.join("b")
		require.Equal(t, "[3#1]", b.fetch(9))
		require.NoError(t, b.ack(3, 3, accept))
		s.requireProgress(1, 1)
		s.ahead.Store(int64(2 * time.Hour))
		require.Equal(t, "[1#1]", b.fetch(9))
	})
}

func TestShare_DeletedAndAbortedRecordsAndMarkersAreSkipped(t *testing.T) {
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		s := newShareRig(t, nil, storage.New(t))
		s.set("share.isolation.level", "read_committed")
		s.set("share.auto.offset.reset", "by_duration:P1DT1H")
		s.produce(-30*time.Hour, -24*time.Hour)
		a, producer := s.join("a"), s.connect(kgo.TransactionalID("x"))
		require.Equal(t, "[1#1]", a.fetch(9))
		require.NoError(t, a.ack(1, 1, release))
		_, err := kadm.NewClient(s.client).DeleteRecords(s.ctx, kadm.OffsetsList{{Topic: "jobs", At: 2}}.Offsets())
		require.NoError(t, err)
		for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
			require.NoError(t, producer.BeginTransaction())
			require.NoError(t, producer.ProduceSync(s.ctx, kgo.StringRecord("x")).FirstErr())
			require.NoError(t, producer.EndTransaction(s.ctx, end))
		}
		require.Equal(t, "[4#1]", a.fetch(9))
		require.NoError(t, a.ack(4, 4, accept))
		s.requireProgress(6, 0)
	})
}

func TestShare_AResetOrDeletionNeedsAnEmptyGroupAndOverridesALingeringSession(t *testing.T) {
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		s := newShareRig(t, nil, storage.New(t))
		s.produce(0, 0)
		a, admin, second := s.join("a"), kadm.NewClient(s.client), kadm.OffsetsList{{Topic: "jobs", At: 1}}.Offsets()
		a.fetch(9)
		require.NoError(t, a.ack(0, 1, accept))
		require.Error(t, admin.CommitAllOffsets(s.ctx, "g", second))
		_, err := admin.DeleteGroup(s.ctx, "g")
		require.ErrorIs(t, err, kerr.NonEmptyGroup)

		s.ahead.Store(int64(time.Minute)) // the membership expires, and the session stays
		require.Eventually(t, func() bool { return admin.CommitAllOffsets(s.ctx, "g", second) == nil }, time.Minute, 10*time.Millisecond)
		require.Equal(t, "[1#1]", s.join("b").fetch(9))
		require.Zero(t, s.heartbeat("g", "b", -1).ErrorCode)
		_, err = admin.DeleteGroup(s.ctx, "g")
		require.NoError(t, err)
		s.cutPower()
		require.Equal(t, "[0#1 1#1]", s.join("c").fetch(9))
	})
}

func TestShare_NoConfirmedRecordReturnsAndNoneIsLostWhileEachNodeLosesPower(t *testing.T) {
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		const perRound = 300
		s := newShareRig(t, nil, storage.NewCluster(t, 3)...)
		s.set("share.delivery.count.limit", "1000")
		s.set("share.record.lock.duration.ms", "2000")
		s.set("share.heartbeat.interval.ms", "100")
		var mu sync.Mutex
		confirmed := map[string]bool{} // has every record that was delivered
		ctx, stop := context.WithCancel(s.ctx)
		var workers sync.WaitGroup
		defer workers.Wait()
		defer stop()
		for range 2 {
			var failures atomic.Int64
			c := s.connect(kgo.ShareGroup("g"), kgo.ConsumeTopics("jobs"), kgo.ShareMaxRecords(10), kgo.ShareMaxRecordsStrict(), kgo.FetchMaxWait(20*time.Millisecond),
				kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
					if !results.Ok() {
						failures.Add(1)
					}
				}))
			workers.Go(func() {
				for ctx.Err() == nil {
					records, before := c.PollFetches(ctx).Records(), failures.Load()
					c.MarkAcks(kgo.AckAccept, records...)
					ok := c.FlushAcks(ctx) == nil && failures.Load() == before
					mu.Lock()
					for _, r := range records {
						if confirmed[string(r.Value)] && ok {
							t.Errorf("%s was accepted twice", r.Value)
						}
						confirmed[string(r.Value)] = confirmed[string(r.Value)] || ok
					}
					mu.Unlock()
				}
			})
		}
		await := func(n int) {
			require.Eventually(t, func() bool {
				mu.Lock()
				defer mu.Unlock()
				return len(confirmed) >= n
			}, time.Minute, time.Millisecond)
		}
		for round, m := range s.machines {
			var records []*kgo.Record
			for i := range perRound {
				records = append(records, &kgo.Record{Partition: int32(i % 3), Value: fmt.Append(nil, round, i)})
			}
			require.NoError(t, s.client.ProduceSync(s.ctx, records...).FirstErr())
			await(round*perRound + perRound/4)
			m.CutPower(nodetest.Cut{Seed: uint64(round)})
			m.Start()
		}
		await(3 * perRound)
	})
}

func TestShare_AResetReachesAMemberThatReturns(t *testing.T) {
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		s := newShareRig(t, nil, storage.New(t))
		s.produce(0, 0)
		a := s.join("a")
		a.fetch(1)
		require.NoError(t, a.ack(0, 0, accept))
		require.Zero(t, s.heartbeat("g", "a", -1).ErrorCode)
		require.NoError(t, kadm.NewClient(s.client).CommitAllOffsets(s.ctx, "g", kadm.OffsetsList{{Topic: "jobs"}}.Offsets()))
		require.Zero(t, s.heartbeat("g", "a", 0).ErrorCode)
		a.epoch = 0
		require.Equal(t, "[0#1]", a.fetch(1))
	})
}

func TestShare_ARecordThatAlwaysFailsDoesNotExhaustItsNeighbours(t *testing.T) {
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		m := storage.New(t)
		m.Config.Groups.ShareDeliveryLimit = 3
		s := newShareRig(t, nil, m)
		require.NoError(t, s.client.ProduceSync(s.ctx, &kgo.Record{}, &kgo.Record{}, &kgo.Record{}).FirstErr())
		a := s.join("a")
		for range 2 {
			for range 3 {
				a.fetch(1)
			}
			require.NoError(t, a.ack(0, 2, release))
		}
		for offset, outcome := range []int8{accept, release, accept} {
			require.Equal(t, fmt.Sprintf("[%d#3]", offset), a.fetch(9))
			require.NoError(t, a.ack(int64(offset), int64(offset), outcome))
		}
		s.requireProgress(3, 0)
	})
}
