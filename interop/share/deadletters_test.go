package share

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/interop/server"
)

// deadLetters runs a server, lets two share groups accept, reject and give up records, and describes what their dead-letter topic then
// has. Any change to this file invalidates the recording of Kafka's letters.
func deadLetters(t *testing.T, s *server.Server) (letters []string) {
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	require.NoError(t, s.Start(ctx))
	defer func() { _ = s.Kill() }()
	client, err := kgo.NewClient(kgo.SeedBrokers(s.Addr()), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ConsumeTopics("dlq.jobs"))
	require.NoError(t, err)
	defer client.Close()
	admin := kadm.NewClient(client)
	jobs, err := admin.CreateTopic(ctx, 4, 1, nil, "jobs")
	require.NoError(t, err)
	_, err = admin.CreateTopic(ctx, 2, 1, map[string]*string{"errors.deadletterqueue.group.enable": new("true")}, "dlq.jobs")
	require.NoError(t, err)
	records := []*kgo.Record{
		{Key: []byte("accepted"), Value: []byte("a")},
		{Key: []byte("rejected"), Value: []byte("b"), Headers: []kgo.RecordHeader{{Key: "trace", Value: []byte("1")}}},
		{Key: []byte("released")},
		{Value: []byte{}},
	}
	for _, r := range records {
		r.Topic, r.Partition, r.Timestamp = "jobs", 3, time.Now().Add(-time.Hour)
	}
	require.NoError(t, client.ProduceSync(ctx, records...).FirstErr())

	letters = append(letters, fmt.Sprint("an internal name gets code ", setGroup(ctx, t, client, "g", "errors.deadletterqueue.topic.name", "__dlq")))
	for group, copies := range map[string]string{"copying": "true", "plain": "false"} {
		require.Zero(t, setGroup(ctx, t, client, group, "share.auto.offset.reset", "earliest", "share.delivery.count.limit", "2",
			"errors.deadletterqueue.topic.name", "dlq.jobs", "errors.deadletterqueue.copy.record.enable", copies))
		work(ctx, t, client, group, jobs.ID)
	}
	for len(letters) < 1+2*3 {
		fetched := client.PollFetches(ctx)
		require.NoError(t, ctx.Err(), "%q", letters)
		for _, r := range fetched.Records() {
			letters = append(letters, describeLetter(r))
		}
	}
	slices.Sort(letters)
	return letters
}

func describeLetter(r *kgo.Record) string {
	text := fmt.Sprintf("partition %d, key %#v, value %#v, new time %t", r.Partition, r.Key, r.Value, time.Since(r.Timestamp) < 30*time.Minute)
	for _, h := range r.Headers {
		text += fmt.Sprintf(", %s=%s", h.Key, h.Value)
	}
	return text
}

// setGroup takes names and values in turn, and returns the error code.
func setGroup(ctx context.Context, t *testing.T, client *kgo.Client, group string, settings ...string) int16 {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}
	for pair := range slices.Chunk(settings, 2) {
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: pair[0], Value: &pair[1]})
	}
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}
	resp, err := req.RequestWith(ctx, client)
	require.NoError(t, err)
	return resp.Resources[0].ErrorCode
}

// work accepts offset 0 of partition 3, rejects offset 1, releases offset 2 twice, and rejects offset 3 when it comes again.
func work(ctx context.Context, t *testing.T, client *kgo.Client, group string, topic [16]byte) {
	const member, accept, release, reject = "bWVtYmVyLW1lbWJlci0xMg", 1, 2, 3
	answers := map[int64][]int8{0: {accept}, 1: {reject}, 2: {release, release}, 3: {release, reject}}
	var memberEpoch int32
	var acks []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch
	for session, left := int32(0), 6; left > 0 || acks != nil; session++ {
		beat := &kmsg.ShareGroupHeartbeatRequest{GroupID: group, MemberID: member, MemberEpoch: memberEpoch, SubscribedTopicNames: []string{"jobs"}}
		if resp, err := beat.RequestWith(ctx, client); err == nil && resp.ErrorCode == 0 { // Kafka may still be creating its offsets topic
			memberEpoch = resp.MemberEpoch
		}
		resp, err := (&kmsg.ShareFetchRequest{
			GroupID: &group, MemberID: new(member), ShareSessionEpoch: session, MaxWaitMillis: 200, MaxBytes: 1 << 20, MaxRecords: 9, BatchSize: 9,
			Topics: []kmsg.ShareFetchRequestTopic{{TopicID: topic, Partitions: []kmsg.ShareFetchRequestTopicPartition{{
				Partition: 3, AcknowledgementBatches: acks,
			}}}},
		}).RequestWith(ctx, client.Broker(1))
		require.NoError(t, err)
		require.Zero(t, resp.ErrorCode)
		acks = nil
		if len(resp.Topics) == 0 {
			continue
		}
		require.Zero(t, resp.Topics[0].Partitions[0].AcknowledgeErrorCode)
		for _, r := range resp.Topics[0].Partitions[0].AcquiredRecords {
			for offset := r.FirstOffset; offset <= r.LastOffset; offset++ {
				acks = append(acks, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
					FirstOffset: offset, LastOffset: offset, AcknowledgeTypes: []int8{answers[offset][r.DeliveryCount-1]},
				})
				left--
			}
		}
	}
}
