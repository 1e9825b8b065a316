package broker

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// trimsAtOnce bounds the goroutines of one DeleteRecords request.
const trimsAtOnce = 4096

// # DeleteRecords (21): versions 0-2
//
// Makes an offset the first that can be read, for each partition named; -1 stands for the high watermark. The answer is sent
// when the new log start would survive a power cut, and contains it. An offset below the log start changes nothing and is no
// error. If a partition is named twice, the last offset counts, as in Kafka.
//
//	v2  flexible
//
// Errors of a partition: UNKNOWN_TOPIC_OR_PARTITION, NOT_LEADER_OR_FOLLOWER, OFFSET_OUT_OF_RANGE below -1 and above the
// high watermark, POLICY_VIOLATION when cleanup.policy is compact alone, INVALID_TOPIC_EXCEPTION for an internal topic,
// KAFKA_STORAGE_ERROR. The timeout of the request bounds the wait for the in-sync followers and the metadata.
func deleteRecordsAPI() api {
	return api{
		key: 21, name: "DeleteRecords", min: 0, max: 2, served: 0, flexible: 2,
		shape: shape{
			list(120, text(), list(120, fixed(4), fixed(8))), // partition, offset
			fixed(4), // timeout
		},
		access: access{topics: auth.Delete},
		handle: decoding(kmsg.NewPtrDeleteRecordsRequest, (*call).deleteRecords),
	}
}

func (c *call) deleteRecords(req *kmsg.DeleteRecordsRequest) (answer, error) {
	ctx, cancel := c.adminContext(req.TimeoutMillis)
	defer cancel()
	topics, zoned := c.server.backend.Topics(), c.zoned()
	resp := kmsg.NewPtrDeleteRecordsResponse()
	resp.Topics = make([]kmsg.DeleteRecordsResponseTopic, len(req.Topics))
	// Partitions on object storage share their requests to the store if they are trimmed together.
	var trims errgroup.Group
	trims.SetLimit(trimsAtOnce)
	for i, rt := range req.Topics {
		t, err := c.findTopic(topics, topicRef{name: rt.Topic})
		if err == nil && t.Internal {
			err = errInternalTopic
		}
		forwarded := map[int32]deletions{}
		asked := lastOfEach(rt.Partitions)
		out := &resp.Topics[i]
		out.Topic = rt.Topic
		out.Partitions = make([]kmsg.DeleteRecordsResponseTopicPartition, len(asked))
		for j, rp := range asked {
			p := &out.Partitions[j]
			p.Partition = rp.Partition
			p.LowWatermark = -1
			var log *partition.Log
			refused := err
			isForwarded := refused == nil && zoned.isProxiedHere(t, rp.Partition)
			if refused == nil && !isForwarded {
				log, refused = c.server.lead(t, rp.Partition)
			}
			if refused != nil {
				p.ErrorCode = codeByTopic(refused, false)
				continue
			}
			c.audit("delete records", t.Name, fmt.Sprintf("partition %d below offset %d", rp.Partition, rp.Offset))
			if isForwarded {
				leader := t.Partitions[rp.Partition].Leader
				forwarded[leader] = forwarded[leader].with(rp, p)
				continue
			}
			if log.OnDisk() {
				deleteBelow(ctx, log, rp.Offset, p)
				continue
			}
			trims.Go(func() error {
				deleteBelow(ctx, log, rp.Offset, p)
				return nil
			})
		}
		for leader, d := range forwarded {
			trims.Go(func() error {
				c.deleteAtLeader(ctx, leader, t.Name, req.TimeoutMillis, d)
				return nil
			})
		}
	}
	_ = trims.Wait() // each has its own outcome
	return c.reply(resp), nil
}

// lastOfEach drops all but the last entry of each partition.
func lastOfEach(asked []kmsg.DeleteRecordsRequestTopicPartition) []kmsg.DeleteRecordsRequestTopicPartition {
	last := make(map[int32]int, len(asked))
	for i, rp := range asked {
		last[rp.Partition] = i
	}
	kept := make([]kmsg.DeleteRecordsRequestTopicPartition, 0, len(last))
	for i, rp := range asked {
		if last[rp.Partition] == i {
			kept = append(kept, rp)
		}
	}
	return kept
}

// deleteBelow deletes the records of one partition and fills in its answer.
func deleteBelow(ctx context.Context, log *partition.Log, offset int64, out *kmsg.DeleteRecordsResponseTopicPartition) {
	start, err := log.DeleteRecords(offset)
	if err == nil && log.Replica() != nil {
		err = log.Replica().AwaitLogStart(ctx, start)
	}
	out.LowWatermark = start
	out.ErrorCode = codeByTopic(err, false)
}
