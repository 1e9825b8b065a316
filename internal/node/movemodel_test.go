package node_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/moveapi"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

const (
	modelRetention = 10 * time.Minute
	// modelCheck is how often retention and the cleaner run.
	modelCheck = 10 * time.Second
)

// written is a record that all topics of a [moveModel] got at the same offset.
type written struct {
	key, value string
	timestamp  int64
}

// moveModel does the same to three topics: "disk" stays on disk, "moved" moves half-way, and "born" is an object topic.
type moveModel struct {
	*topicUser
	random            *rand.Rand
	compacted, bySize bool
	topics            []string
	ids               map[string][16]byte

	txn     *kgo.Client
	open    []int64 // the offsets of the open transaction
	inTxn   bool
	sent    [2][]sentBatch // by idempotent producer
	records map[int64]written
	aborted map[int64]bool
	wroteAt map[int64]time.Time
	deleted int64 // DeleteRecords removed what is below
	movedAt int64 // the log end at the move, or -1
}

type sentBatch struct {
	data   batch.Batch
	offset int64
}

// TIDEMARK_MOVE_SEEDS runs more seeds.
func TestAMovedTopicShowsWhatItDidOnDiskAndWhatAnObjectTopicDoes(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		seeds, _ := strconv.Atoi(os.Getenv("TIDEMARK_MOVE_SEEDS"))
		for seed := range max(seeds, 12) {
			quick := []int{1, 2, 4, 7, 8, 11} // together they have every setting
			if seeds == 0 && !sweep.Whole() && !slices.Contains(quick, seed) {
				continue
			}
			t.Log("seed", seed)
			c := node.Config{RetentionCheck: modelCheck, ProducerCheck: 24 * time.Hour} // the disk would forget the backfill's producer
			c.Cleaner.Backoff = modelCheck
			c.Groups.OffsetsPartitions, c.Transactions.Partitions = 1, 1
			n := startSimulated(t, memfs.New(), c)
			newMoveModel(n, seed).run()
			n.stop()
		}
	})
}

func TestMovedRecordsExpireWhenTheyWouldHaveOnDiskAndABackfillIsKept(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		u := startSimulated(t, memfs.New(), node.Config{RetentionCheck: modelCheck}).user()
		require.NoError(t, u.create("local", 1, "retention.ms=600000", "segment.ms=60000"))
		require.NoError(t, u.create("tiered", 1, "retention.ms=600000", "remote.storage.enable=true", "local.retention.ms=1"))
		require.NoError(t, u.create("backfill", 1, "retention.ms=-1"))
		topics := []string{"local", "tiered", "backfill"}
		for range 2 {
			u.produce("local", 0, "live")
			u.produce("tiered", 0, "live")
			require.NoError(t, u.client.ProduceSync(u.ctx, &kgo.Record{Topic: "backfill", Timestamp: time.Now().AddDate(0, -1, 0)}).FirstErr())
			<-time.After(4 * time.Minute)
		}
		u.await(u.admin.ListLocalLogStartOffsets, "tiered", 2)
		for _, topic := range topics {
			u.moveSimulated(topic)
		}
		require.NoError(t, u.alter("backfill", "retention.ms=600000"))
		for _, step := range []struct {
			wait   time.Duration
			starts []int64
		}{{time.Minute, []int64{0, 0, 0}}, {2 * time.Minute, []int64{1, 1, 0}}, {4 * time.Minute, []int64{2, 2, 2}}} {
			<-time.After(step.wait)
			listed, err := u.admin.ListStartOffsets(u.ctx, topics...)
			require.NoError(t, err)
			require.Equal(t, step.starts, []int64{listed["local"][0].Offset, listed["tiered"][0].Offset, listed["backfill"][0].Offset})
		}
	})
}

// moveSimulated returns when a topic of a simulated node is served from object storage.
func (u *topicUser) moveSimulated(topic string) {
	status, err := moveapi.Call(u.ctx, u.client, moveapi.Request{Action: moveapi.Start, Topic: topic})
	for err == nil && status.State != moveapi.Moved {
		<-time.After(50 * time.Millisecond)
		status, err = moveapi.Call(u.ctx, u.client, moveapi.Request{Action: moveapi.Describe, Topic: topic})
	}
	require.NoError(u.t, err)
	<-time.After(100 * time.Millisecond)
}

func newMoveModel(n *simulatedNode, seed int) *moveModel {
	m := &moveModel{
		topicUser: n.user(), random: rand.New(rand.NewPCG(uint64(seed), 0)), topics: []string{"disk", "moved", "born"}, ids: map[string][16]byte{},
		txn:     n.user(kgo.TransactionalID("x"), kgo.TransactionTimeout(15*time.Minute)).client,
		records: map[int64]written{}, aborted: map[int64]bool{}, wroteAt: map[int64]time.Time{}, movedAt: -1,
	}
	settings := []string{"segment.ms=" + []string{"60000", "31536000000"}[seed/4%2], fmt.Sprint("retention.ms=", modelRetention.Milliseconds())}
	switch seed % 4 {
	case 1:
		m.compacted = true
		settings = append(settings, "cleanup.policy=compact", "min.cleanable.dirty.ratio=0")
	case 2:
		m.compacted = true
		settings = append(settings, "cleanup.policy=compact,delete", "min.cleanable.dirty.ratio=0")
	case 3:
		m.bySize = true
		settings = append(settings, "retention.bytes=1000")
	}
	require.NoError(m.t, m.create("born", 1, append(settings, objectStorage)...))
	if seed/8%2 == 1 && !m.compacted {
		settings = append(settings, "remote.storage.enable=true", "local.retention.ms=30000")
	}
	require.NoError(m.t, m.create("disk", 1, settings...))
	require.NoError(m.t, m.create("moved", 1, settings...))
	listed, err := m.admin.ListTopics(m.ctx, m.topics...)
	require.NoError(m.t, err)
	for _, topic := range m.topics {
		m.ids[topic] = listed[topic].ID
	}
	return m
}

func (m *moveModel) run() {
	const steps = 60
	moveStep := 10 + m.random.IntN(steps-20)
	for step := range steps {
		switch n := m.random.IntN(20); {
		case step == moveStep:
			m.move()
		case n < 8:
			m.send(m.random.IntN(len(m.sent)))
		case n < 10:
			m.retry()
		case n < 13:
			m.sendInTransaction()
		case n < 16:
			m.endTransaction()
		case n < 17 && !m.compacted:
			m.deleteRecords()
		default:
			m.pass(time.Duration(1+m.random.IntN(12)) * modelCheck)
		}
	}
	m.endTransaction()
	every(2*time.Minute, 3*modelRetention, m.compare)
	if m.compacted {
		return
	}
	for _, topic := range m.topics {
		require.Empty(m.t, m.read(topic, 0), "all of %s has expired", topic)
	}
}

func (m *moveModel) pass(d time.Duration) {
	if m.inTxn && time.Since(m.wroteAt[m.open[0]]) > 8*time.Minute {
		m.endTransaction() // before it times out
	}
	<-time.After(d)
	m.compare()
}

func (m *moveModel) end() int64 { return m.listOffset("disk", -1, 0).Offset }

// newRecord has the time of now, of a backfill, of the edge of the retention, or of a clock that is ahead.
func (m *moveModel) newRecord() written {
	age := []time.Duration{0, 0, 0, 30 * 24 * time.Hour, 30 * 24 * time.Hour, modelRetention - time.Minute, -modelRetention}[m.random.IntN(7)]
	return written{key: fmt.Sprint("k", m.random.IntN(6)), value: fmt.Sprint("v", len(m.records)), timestamp: time.Now().Add(-age).UnixMilli()}
}

// produce sends a batch to every topic.
func (m *moveModel) produce(data batch.Batch) (offset int64) {
	for i, topic := range m.topics {
		req := kmsg.NewPtrProduceRequest()
		req.Acks, req.TimeoutMillis = -1, 30_000
		req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, TopicID: m.ids[topic], Partitions: []kmsg.ProduceRequestTopicPartition{{Records: data}}}}
		resp, err := req.RequestWith(m.ctx, m.client.Broker(1))
		require.NoError(m.t, err)
		answer := resp.Topics[0].Partitions[0]
		require.NoError(m.t, kerr.ErrorForCode(answer.ErrorCode), topic)
		if i == 0 {
			offset = answer.BaseOffset
		}
		require.Equal(m.t, offset, answer.BaseOffset, topic)
	}
	return offset
}

// send writes the next batch of a producer. The second one is a backfill: all its records are old.
func (m *moveModel) send(producer int) {
	r := m.newRecord()
	if producer == 1 {
		r.timestamp = time.Now().Add(-30 * 24 * time.Hour).UnixMilli()
	}
	builder := batch.NewBuilder(batch.BuilderOptions{HasProducer: true, ProducerID: int64(1000 + producer), BaseSequence: int32(len(m.sent[producer]))})
	builder.Add(r.timestamp, []byte(r.key), []byte(r.value))
	data, err := builder.Build()
	require.NoError(m.t, err)
	began := time.Now()
	offset := m.produce(data)
	m.sent[producer] = append(m.sent[producer], sentBatch{data: data, offset: offset})
	m.records[offset], m.wroteAt[offset] = r, began
}

// retry repeats the batches that each producer may still have in flight.
func (m *moveModel) retry() {
	for _, sent := range m.sent {
		for _, b := range sent[max(0, len(sent)-5):] {
			require.Equal(m.t, b.offset, m.produce(b.data), "a retry is stored once")
		}
	}
}

func (m *moveModel) sendInTransaction() {
	if !m.inTxn {
		require.NoError(m.t, m.txn.BeginTransaction())
		m.inTxn = true
	}
	r, offset := m.newRecord(), m.end()
	m.records[offset], m.wroteAt[offset] = r, time.Now()
	m.open = append(m.open, offset)
	for _, topic := range m.topics {
		record := &kgo.Record{Topic: topic, Key: []byte(r.key), Value: []byte(r.value), Timestamp: time.UnixMilli(r.timestamp)}
		require.NoError(m.t, m.txn.ProduceSync(m.ctx, record).FirstErr())
		require.Equal(m.t, offset, record.Offset, topic)
	}
}

func (m *moveModel) endTransaction() {
	if !m.inTxn {
		return
	}
	commit := m.random.IntN(2) == 0
	require.NoError(m.t, m.txn.EndTransaction(m.ctx, kgo.TransactionEndTry(commit)))
	for _, offset := range m.open {
		m.aborted[offset] = !commit
	}
	m.open, m.inTxn = nil, false
	<-time.After(time.Second) // for the markers
}

func (m *moveModel) deleteRecords() {
	m.deleted = max(m.deleted, m.random.Int64N(m.end()/2+1))
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.TimeoutMillis = 30_000
	for _, topic := range m.topics {
		req.Topics = append(req.Topics, kmsg.DeleteRecordsRequestTopic{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: m.deleted}}})
	}
	resp, err := req.RequestWith(m.ctx, m.client)
	require.NoError(m.t, err)
	for _, topic := range resp.Topics {
		require.Zero(m.t, topic.Partitions[0].ErrorCode)
	}
}

// move happens between two checks of the retention, so that nothing but the move could change the topic.
func (m *moveModel) move() {
	m.pass(2 * modelCheck)
	m.send(1)
	<-time.After(time.Until(time.Now().Truncate(modelCheck).Add(2*modelCheck + time.Second)))
	before := m.view("moved")
	m.moveSimulated("moved")
	after := m.view("moved")
	// Like Kafka, the disk may find a deleted record by its timestamp, and then answers with it or with none.
	start := m.listOffset("moved", -2, 0).Offset
	for question, answer := range before {
		if found, isOffset := answer.([2]int64); isOffset && found[0] < start && m.deleted > 0 && question != "offset for -2" {
			before[question] = after[question]
		}
	}
	require.Equal(m.t, before, after)
	m.movedAt = m.end()
	m.retry()
	<-time.After(2 * modelCheck)
	require.LessOrEqual(m.t, m.listOffset("moved", -2, 0).Offset, m.listOffset("disk", -2, 0).Offset, "retention keeps what it does on disk")
	m.compare()
}

func (m *moveModel) listOffset(topic string, timestamp int64, isolation int8) kmsg.ListOffsetsResponseTopicPartition {
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Timestamp = timestamp
	req := kmsg.NewPtrListOffsetsRequest()
	req.IsolationLevel, req.TimeoutMillis = isolation, 30_000
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
	resp, err := req.RequestWith(m.ctx, m.client.Broker(1))
	require.NoError(m.t, err)
	require.NoError(m.t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode), topic)
	return resp.Topics[0].Partitions[0]
}

// read returns a topic's records by offset, as franz-go's consumer decodes them.
func (m *moveModel) read(topic string, isolation int8) map[int64]written {
	level := []kgo.IsolationLevel{kgo.ReadUncommitted(), kgo.ReadCommitted()}[isolation]
	found := map[int64]written{}
	for at, end := m.listOffset(topic, -2, 0).Offset, m.listOffset(topic, -1, isolation).Offset; at < end; {
		p := kmsg.NewFetchRequestTopicPartition()
		p.FetchOffset, p.PartitionMaxBytes = at, 1<<20
		req := kmsg.NewPtrFetchRequest()
		req.IsolationLevel, req.MinBytes, req.MaxWaitMillis = isolation, 1, 1000
		req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, TopicID: m.ids[topic], Partitions: []kmsg.FetchRequestTopicPartition{p}}}
		resp, err := req.RequestWith(m.ctx, m.client.Broker(1))
		require.NoError(m.t, err)
		answer := &resp.Topics[0].Partitions[0]
		if answer.ErrorCode == kerr.OffsetOutOfRange.Code { // retention has just run
			return m.read(topic, isolation)
		}
		fetched, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: at, IsolationLevel: level, Topic: topic}, answer, kgo.DefaultDecompressor(), nil)
		require.NoError(m.t, fetched.Err)
		require.Greater(m.t, next, at, "a consumer of %s advances", topic)
		for _, r := range fetched.Records {
			found[r.Offset] = written{key: string(r.Key), value: string(r.Value), timestamp: r.Timestamp.UnixMilli()}
		}
		at = next
	}
	return found
}

// view is what clients can ask of a topic, apart from leader epochs, which a move raises as any change of leader does.
func (m *moveModel) view(topic string) map[string]any {
	view := map[string]any{"records": m.read(topic, 0), "committed": m.read(topic, 1), "last stable": m.listOffset(topic, -1, 1).Offset}
	timestamps := []int64{-1, -2, -3, 0}
	for _, r := range m.records {
		timestamps = append(timestamps, r.timestamp, r.timestamp+1)
	}
	for _, timestamp := range timestamps {
		listed := m.listOffset(topic, timestamp, 0)
		view[fmt.Sprint("offset for ", timestamp)] = [2]int64{listed.Offset, listed.Timestamp}
	}
	return view
}

// compare checks each topic against what was written, and what the moved one has lost against the others.
func (m *moveModel) compare() {
	committed, starts := map[string]map[int64]written{}, map[string]int64{}
	for _, topic := range []string{"moved", "disk", "born"} {
		committed[topic] = m.read(topic, 1)
		starts[topic] = m.listOffset(topic, -2, 0).Offset
		require.Equal(m.t, m.end(), m.listOffset(topic, -1, 0).Offset, topic)
	}
	stable := slices.Min(append(slices.Clone(m.open), m.end()))
	newest := map[string]int64{}
	offsets := slices.DeleteFunc(slices.Sorted(maps.Keys(m.records)), func(offset int64) bool { return m.aborted[offset] || offset >= stable })
	for _, offset := range offsets {
		newest[m.records[offset].key] = offset
	}
	for topic, found := range committed {
		for offset, r := range found {
			require.Contains(m.t, offsets, offset, topic)
			require.Equal(m.t, m.records[offset], r, topic)
		}
		for _, offset := range offsets {
			if offset >= starts[topic] && (!m.compacted || newest[m.records[offset].key] == offset) {
				require.Contains(m.t, found, offset, topic)
			}
		}
	}
	if m.movedAt < 0 {
		return
	}
	for _, offset := range offsets {
		r := m.records[offset]
		fresh := time.Since(m.wroteAt[offset]) < modelRetention || time.Since(time.UnixMilli(r.timestamp)) < modelRetention
		if fresh && offset >= m.deleted && offset >= starts["disk"] && !m.bySize && !m.compacted {
			require.GreaterOrEqual(m.t, offset, starts["moved"], "a fresh record that the disk keeps")
			require.GreaterOrEqual(m.t, offset, starts["born"], "a fresh record that the disk keeps")
		}
	}
}
