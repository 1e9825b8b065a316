package topiccmd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareMember reads one topic in a share group, from one leader at a time. franz-go's share consumer fetches ahead and from
// all leaders, which spends delivery attempts of records that a command with --max never prints.
type shareMember struct {
	client           *kgo.Client
	group, topic, id string

	coordinator *kgo.Broker // nil until it is found, and after a failed heartbeat

	epoch    int32
	nextBeat time.Time
	topicID  [16]byte
	assigned []int32
	leaders  map[int32][]int32 // assigned partitions by node
	sessions map[int32]int32   // the next epoch by node
	turn     int
	idle     int // empty fetches in a row
}

// delivery is the records of one fetch.
type delivery struct {
	records []*kgo.Record
	node    int32
	accepts []kmsg.ShareAcknowledgeRequestTopicPartition
}

const (
	shareWait   = 300 * time.Millisecond // for all leaders together
	exactLimit  = 1                      // the acquire mode in which MaxRecords is not rounded up to a batch
	acceptAck   = 1
	finalEpoch  = -1
	maxFetchLen = 16 << 20
)

var errUnreadable = errors.New("records cannot be decoded")

func newShareMember(client *kgo.Client, group, topic string) *shareMember {
	id := rand.Text()[:21] + "A" // Kafka wants a UUID in base64
	return &shareMember{client: client, group: group, topic: topic, id: id, sessions: map[int32]int32{}, turn: int(id[0])}
}

// findCoordinator bypasses the client's cache of coordinators, which a failed heartbeat does not invalidate.
func (m *shareMember) findCoordinator(ctx context.Context) (*kgo.Broker, error) {
	if m.coordinator != nil {
		return m.coordinator, nil
	}
	resp, err := (&kmsg.FindCoordinatorRequest{CoordinatorKey: m.group}).RequestWith(ctx, m.client)
	if err != nil {
		return nil, err
	}
	return m.client.Broker(int(resp.NodeID)), kerr.ErrorForCode(resp.ErrorCode)
}

// heartbeat joins or stays in the group, and finds the leaders of the assigned partitions.
func (m *shareMember) heartbeat(ctx context.Context) error {
	beat := kmsg.ShareGroupHeartbeatRequest{GroupID: m.group, MemberID: m.id, MemberEpoch: m.epoch, SubscribedTopicNames: []string{m.topic}}
	coordinator, err := m.findCoordinator(ctx)
	if err != nil {
		return err
	}
	m.epoch, m.coordinator = 0, nil // joins again after a failure
	resp, err := beat.RequestWith(ctx, coordinator)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return err
	}
	m.epoch = resp.MemberEpoch
	m.coordinator = coordinator
	if resp.Assignment != nil {
		m.assigned = nil
		for _, t := range resp.Assignment.TopicPartitions {
			m.topicID, m.assigned = t.TopicID, t.Partitions
		}
	}
	metadata, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &m.topic}}}).RequestWith(ctx, m.client)
	if err != nil {
		return err
	}
	m.leaders = map[int32][]int32{}
	for _, t := range metadata.Topics {
		err = kerr.ErrorForCode(t.ErrorCode)
		for _, p := range t.Partitions {
			if p.Leader >= 0 && slices.Contains(m.assigned, p.Partition) {
				m.leaders[p.Leader] = append(m.leaders[p.Leader], p.Partition)
			}
		}
	}
	m.nextBeat = time.Now().Add(time.Duration(resp.HeartbeatIntervalMillis) * time.Millisecond)
	return err
}

// fetch acquires up to n records at the next leader. Records of some partitions may come with the error of another.
func (m *shareMember) fetch(ctx context.Context, n int32) (d delivery, err error) {
	defer func() {
		m.idle++
		if len(d.records) > 0 {
			m.idle = 0
		}
		if err != nil {
			m.nextBeat = time.Time{}
		}
	}()
	if time.Now().After(m.nextBeat) {
		if err := m.heartbeat(ctx); err != nil {
			return d, err
		}
	}
	if len(m.leaders) == 0 {
		return d, kerr.LeaderNotAvailable
	}
	m.turn++
	d.node = slices.Sorted(maps.Keys(m.leaders))[m.turn%len(m.leaders)]
	topic := kmsg.ShareFetchRequestTopic{TopicID: m.topicID}
	for _, p := range m.leaders[d.node] {
		topic.Partitions = append(topic.Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: p})
	}
	req := kmsg.ShareFetchRequest{
		GroupID: &m.group, MemberID: &m.id, ShareSessionEpoch: m.sessions[d.node], Topics: []kmsg.ShareFetchRequestTopic{topic},
		MinBytes: 1, MaxBytes: maxFetchLen, MaxRecords: n, BatchSize: n, ShareAcquireMode: exactLimit,
	}
	if m.idle >= len(m.leaders) {
		req.MaxWaitMillis = int32(shareWait.Milliseconds())/int32(len(m.leaders)) + 1
	}
	delete(m.sessions, d.node) // opens it again after a failure
	resp, err := req.RequestWith(ctx, m.client.Broker(int(d.node)))
	if err != nil {
		return d, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return d, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			err = cmp.Or(err, d.add(m.topic, p))
		}
	}
	if err == nil || len(d.accepts) > 0 {
		m.sessions[d.node] = req.ShareSessionEpoch + 1
	}
	return d, err
}

// add takes the acquired records out of a partition's batches.
func (d *delivery) add(topic string, p kmsg.ShareFetchResponseTopicPartition) error {
	if len(p.AcquiredRecords) == 0 {
		return kerr.ErrorForCode(p.ErrorCode)
	}
	parsed, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Topic: topic, Partition: p.Partition},
		&kmsg.FetchResponseTopicPartition{Partition: p.Partition, RecordBatches: p.Records}, kgo.DefaultDecompressor(), nil)
	if parsed.Err != nil {
		return fmt.Errorf("partition %d: %w: %w", p.Partition, errUnreadable, parsed.Err)
	}
	accept, records := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: p.Partition}, parsed.Records
	for _, acquired := range p.AcquiredRecords {
		for ; len(records) > 0 && records[0].Offset <= acquired.LastOffset; records = records[1:] {
			if records[0].Offset >= acquired.FirstOffset {
				d.records = append(d.records, records[0])
			}
		}
		accept.AcknowledgementBatches = append(accept.AcknowledgementBatches, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
			FirstOffset: acquired.FirstOffset, LastOffset: acquired.LastOffset, AcknowledgeTypes: []int8{acceptAck},
		})
	}
	d.accepts = append(d.accepts, accept)
	return nil
}

// accept returns nil once the delivery's records are durably finished.
func (m *shareMember) accept(ctx context.Context, d delivery) error {
	if len(d.accepts) == 0 {
		return nil
	}
	req := kmsg.ShareAcknowledgeRequest{
		GroupID: &m.group, MemberID: &m.id, ShareSessionEpoch: m.sessions[d.node],
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: m.topicID, Partitions: d.accepts}},
	}
	m.sessions[d.node]++
	resp, err := req.RequestWith(ctx, m.client.Broker(int(d.node)))
	if err != nil {
		return err
	}
	code := resp.ErrorCode
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			code = cmp.Or(code, p.ErrorCode)
		}
	}
	return kerr.ErrorForCode(code)
}

// leave is a courtesy: a member that does not leave expires. Its sessions end with the client's connections.
func (m *shareMember) leave(ctx context.Context) {
	_, _ = m.client.Request(ctx, &kmsg.ShareGroupHeartbeatRequest{GroupID: m.group, MemberID: m.id, MemberEpoch: finalEpoch})
}
