package share

import (
	"cmp"
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/interop/server"
)

// errorCodes runs a server, acquires records in a share group and returns the code of each kind of wrong request. Any change to this
// file invalidates the recording of Kafka's codes.
func errorCodes(t *testing.T, s *server.Server) map[string]int16 {
	const member, stranger, accept = "bWVtYmVyLW1lbWJlci0xMg", "c3RyYW5nZXItc3RyYW5nZQ", 1
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	require.NoError(t, s.Start(ctx))
	defer func() { _ = s.Kill() }()
	client, err := kgo.NewClient(kgo.SeedBrokers(s.Addr()), kgo.DefaultProduceTopic("jobs"), kgo.MetadataMinAge(100*time.Millisecond))
	require.NoError(t, err)
	defer client.Close()
	topic, err := kadm.NewClient(client).CreateTopic(ctx, 1, 1, nil, "jobs")
	require.NoError(t, err)
	heartbeat := func(id string, epoch int32) *kmsg.ShareGroupHeartbeatResponse {
		resp, err := (&kmsg.ShareGroupHeartbeatRequest{
			GroupID: "g", MemberID: id, MemberEpoch: epoch, SubscribedTopicNames: []string{"jobs"},
		}).RequestWith(ctx, client)
		if kerr.IsRetriable(err) { // Kafka is still creating its offsets topic
			return &kmsg.ShareGroupHeartbeatResponse{MemberEpoch: epoch}
		}
		require.NoError(t, err)
		return resp
	}
	var memberEpoch, session int32
	base := int64(-1) // the first acquired offset
	for ; base < 0; session++ {
		require.NoError(t, client.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr())
		memberEpoch = heartbeat(member, memberEpoch).MemberEpoch
		resp, err := (&kmsg.ShareFetchRequest{
			GroupID: new("g"), MemberID: new(member), ShareSessionEpoch: session, MaxWaitMillis: 200, MaxBytes: 1 << 20, MaxRecords: 9, BatchSize: 9,
			Topics: []kmsg.ShareFetchRequestTopic{{TopicID: topic.ID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}}},
		}).RequestWith(ctx, client.Broker(1))
		require.NoError(t, err)
		require.Zero(t, resp.ErrorCode)
		if len(resp.Topics) > 0 && len(resp.Topics[0].Partitions[0].AcquiredRecords) > 0 {
			base = resp.Topics[0].Partitions[0].AcquiredRecords[0].FirstOffset
		}
	}
	codes := map[string]int16{"fenced member": heartbeat(member, 9999).ErrorCode, "unknown member": heartbeat(stranger, 1).ErrorCode}
	ack := func(name, id string, epoch int32, first, last int64, types ...int8) {
		resp, err := (&kmsg.ShareAcknowledgeRequest{
			GroupID: new("g"), MemberID: &id, ShareSessionEpoch: epoch,
			Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: topic.ID, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{
				AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
					{FirstOffset: base + first, LastOffset: base + last, AcknowledgeTypes: types},
				},
			}}}},
		}).RequestWith(ctx, client.Broker(1))
		require.NoError(t, err)
		var ofPartition int16
		if resp.ErrorCode == 0 {
			session, ofPartition = session+1, resp.Topics[0].Partitions[0].ErrorCode
		}
		codes[name] = cmp.Or(resp.ErrorCode, ofPartition)
	}
	ack("initial session epoch", member, 0, 0, 0, accept)
	ack("future session epoch", member, session+5, 0, 0, accept)
	ack("unknown session", stranger, 1, 0, 0, accept)
	ack("reversed range", member, session, 1, 0, accept)
	ack("too few types", member, session, 0, 2, accept, accept)
	ack("unknown type", member, session, 0, 0, 9)
	ack("no type", member, session, 0, 0)
	ack("past the acquired records", member, session, 0, 100_000, accept)
	ack("stale session epoch", member, session-1, 0, 0, accept)
	ack("release", member, session, 0, 0, 2)
	ack("no longer acquired", member, session, 0, 0, accept)
	require.Zero(t, codes["release"])
	return codes
}
