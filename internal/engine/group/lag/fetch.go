package lag

import (
	"context"
	"maps"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
)

// maxFetchBytes bounds the response to one round of probes.
const maxFetchBytes = 16 << 20

// Fetch reads from one node as a [Reader] does. topics gives the ids that newer versions of the request need; it may be nil
// if send uses a version before 13.
func Fetch(ctx context.Context, send func(context.Context, *kmsg.FetchRequest) (kmsg.Response, error), topics kadm.TopicDetails,
	offsets map[Partition]int64, maxBytes int,
) map[Partition]kmsg.FetchResponseTopicPartition {
	if len(offsets) == 0 {
		return nil
	}
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.MaxBytes, req.SessionEpoch = -1, maxFetchBytes, -1
	req.UnknownTags.Set(kafkaext.ProbeTag, []byte{1})
	names := map[[16]byte]string{}
	for p, offset := range offsets {
		wanted := kmsg.NewFetchRequestTopicPartition()
		wanted.Partition, wanted.FetchOffset, wanted.PartitionMaxBytes = p.Index, offset, int32(maxBytes)
		id := topics[p.Topic].ID
		names[id] = p.Topic
		req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: p.Topic, TopicID: id, Partitions: []kmsg.FetchRequestTopicPartition{wanted}})
	}
	resp, err := send(ctx, req)
	if err != nil {
		return nil
	}
	fetched := map[Partition]kmsg.FetchResponseTopicPartition{}
	for _, t := range resp.(*kmsg.FetchResponse).Topics {
		if t.Topic == "" {
			t.Topic = names[t.TopicID]
		}
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				fetched[Partition{t.Topic, p.Partition}] = p
			}
		}
	}
	return fetched
}

// Batches returns the records of a [Fetch].
func Batches(fetched map[Partition]kmsg.FetchResponseTopicPartition) map[Partition][]byte {
	batches := make(map[Partition][]byte, len(fetched))
	for p, f := range fetched {
		batches[p] = f.RecordBatches
	}
	return batches
}

// ClientReader returns a reader that asks the leaders of the topics' partitions, all at the same time.
func ClientReader(client *kgo.Client, topics kadm.TopicDetails) Reader {
	return func(ctx context.Context, offsets map[Partition]int64, maxBytes int) map[Partition][]byte {
		byLeader := map[int32]map[Partition]int64{}
		for p, offset := range offsets {
			detail, known := topics[p.Topic].Partitions[p.Index]
			if !known || detail.Leader < 0 {
				continue
			}
			if byLeader[detail.Leader] == nil {
				byLeader[detail.Leader] = map[Partition]int64{}
			}
			byLeader[detail.Leader][p] = offset
		}
		var asking sync.WaitGroup
		var mu sync.Mutex
		batches := map[Partition][]byte{}
		for leader, offsets := range byLeader {
			send := func(ctx context.Context, req *kmsg.FetchRequest) (kmsg.Response, error) {
				return client.Broker(int(leader)).RetriableRequest(ctx, req)
			}
			asking.Go(func() {
				fetched := Fetch(ctx, send, topics, offsets, maxBytes)
				mu.Lock()
				defer mu.Unlock()
				maps.Copy(batches, Batches(fetched))
			})
		}
		asking.Wait()
		return batches
	}
}
