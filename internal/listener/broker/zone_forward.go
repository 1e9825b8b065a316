package broker

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// These functions pass parts of a request from a proxy to the leaders. The caller has authorized the client for those parts. If a
// leader does not answer, the client gets NOT_LEADER_OR_FOLLOWER, and tries again.

// byLeader returns those of a topic's partitions for which this node is the client's proxy, by their leaders. t may be nil.
func (z zonedClient) byLeader(t *backend.Topic, indexes []int32) map[int32][]int32 {
	proxied := map[int32][]int32{}
	for _, index := range indexes {
		if z.isProxiedHere(t, index) {
			leader := t.Partitions[index].Leader
			proxied[leader] = append(proxied[leader], index)
		}
	}
	return proxied
}

func (c *call) peer(node int32) kmsg.Requestor { return c.server.options.Forwarder.Peer(node) }

func leaderError(code int16) error {
	if code == codeNone {
		return nil
	}
	return &codedError{code, kerr.ErrorForCode(code).Error()}
}

// findOffsetAtLeader is [call.findOffset] on a proxy.
func (c *call) findOffsetAtLeader(ctx context.Context, t *backend.Topic, asked kmsg.ListOffsetsRequestTopicPartition, iso partition.Isolation,
) (partition.ListedOffset, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.IsolationLevel = c.version, int8(iso)
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: t.Name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{asked}}}
	req.Topics[0].Partitions[0].MaxNumOffsets = 1
	resp, err := req.RequestWith(ctx, c.peer(t.Partitions[asked.Partition].Leader))
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return partition.ListedOffset{}, backend.ErrNotLeader
	}
	found := resp.Topics[0].Partitions[0]
	if len(found.OldStyleOffsets) > 0 {
		found.Offset = found.OldStyleOffsets[0]
	}
	return partition.ListedOffset{Offset: found.Offset, Timestamp: found.Timestamp, LeaderEpoch: found.LeaderEpoch}, leaderError(found.ErrorCode)
}

// endOfEpochAtLeader is [call.endOfEpoch] on a proxy.
func (c *call) endOfEpochAtLeader(ctx context.Context, t *backend.Topic, asked kmsg.OffsetForLeaderEpochRequestTopicPartition,
) (epoch int32, end int64, err error) {
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.Version = c.version
	req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: t.Name, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{asked}}}
	resp, err := req.RequestWith(ctx, c.peer(t.Partitions[asked.Partition].Leader))
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return -1, -1, backend.ErrNotLeader
	}
	found := resp.Topics[0].Partitions[0]
	return found.LeaderEpoch, found.EndOffset, leaderError(found.ErrorCode)
}

// deletions are the partitions of one topic whose records one leader is to delete, each with its place in the response.
type deletions struct {
	asked   []kmsg.DeleteRecordsRequestTopicPartition
	answers []*kmsg.DeleteRecordsResponseTopicPartition
}

func (d deletions) with(asked kmsg.DeleteRecordsRequestTopicPartition, answer *kmsg.DeleteRecordsResponseTopicPartition) deletions {
	return deletions{asked: append(d.asked, asked), answers: append(d.answers, answer)}
}

func (c *call) deleteAtLeader(ctx context.Context, leader int32, topic string, timeoutMillis int32, d deletions) {
	req := &kmsg.DeleteRecordsRequest{Version: c.version, TimeoutMillis: timeoutMillis}
	req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: topic, Partitions: d.asked}}
	resp, err := req.RequestWith(ctx, c.peer(leader))
	isAnswered := err == nil && len(resp.Topics) == 1 && len(resp.Topics[0].Partitions) == len(d.asked)
	for i, answer := range d.answers {
		if isAnswered {
			*answer = resp.Topics[0].Partitions[i]
		} else {
			answer.ErrorCode = codeNotLeaderOrFollower
		}
	}
}

// producersAtLeaders returns the answers of DescribeProducers for the partitions whose leaders have given one.
func (c *call) producersAtLeaders(t *backend.Topic, indexes []int32) map[int32]kmsg.DescribeProducersResponseTopicPartition {
	ctx, cancel := context.WithTimeout(c.conn.reading, remoteLookupTimeout)
	defer cancel()
	answers := map[int32]kmsg.DescribeProducersResponseTopicPartition{}
	for leader, proxied := range c.zoned().byLeader(t, slices.Compact(slices.Sorted(slices.Values(indexes)))) {
		req := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: t.Name, Partitions: proxied}}}
		resp, err := req.RequestWith(ctx, c.peer(leader))
		if err != nil || len(resp.Topics) != 1 {
			continue
		}
		for _, p := range resp.Topics[0].Partitions {
			answers[p.Partition] = p
		}
	}
	return answers
}

// writeMarkerAtLeaders replaces the refusals of this node in a topic's part of a WriteTxnMarkers response.
func (c *call) writeMarkerAtLeaders(ctx context.Context, m kmsg.WriteTxnMarkersRequestMarker, out kmsg.WriteTxnMarkersResponseMarkerTopic) {
	var refused []int32
	for _, p := range out.Partitions {
		if p.ErrorCode == codeNotLeaderOrFollower {
			refused = append(refused, p.Partition)
		}
	}
	if len(refused) == 0 {
		return
	}
	t, _ := c.server.backend.Topics().ByName(out.Topic)
	codes := map[int32]int16{}
	for leader, proxied := range c.zoned().byLeader(t, refused) {
		m.Topics = []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: t.Name, Partitions: proxied}}
		req := &kmsg.WriteTxnMarkersRequest{Version: c.version, Markers: []kmsg.WriteTxnMarkersRequestMarker{m}}
		resp, err := req.RequestWith(ctx, c.peer(leader))
		if err != nil || len(resp.Markers) != 1 || len(resp.Markers[0].Topics) != 1 {
			continue
		}
		for _, p := range resp.Markers[0].Topics[0].Partitions {
			codes[p.Partition] = p.ErrorCode
		}
	}
	for i, p := range out.Partitions {
		if code, isAnswered := codes[p.Partition]; isAnswered {
			out.Partitions[i].ErrorCode = code
		}
	}
}
