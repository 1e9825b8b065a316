package grouphost

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/coordinator"
)

// remoteLags asks the leader of partitions how far commits are behind. What it does not answer stays unknown.
func (h *Host) remoteLags(ctx context.Context, leader int32, commits []*commit) {
	ends := h.remoteEnds(ctx, leader, commits)
	shared := map[coordinator.TopicPartition]int64{}
	for _, c := range commits {
		if end, ok := ends[c.TopicPartition]; ok && c.share {
			shared[c.TopicPartition] = end
		}
	}
	// ListOffsets stops at the first record that is not due. A fetch there reports the high watermark.
	logs := h.remoteFetch(ctx, leader, shared)
	var near []*commit // so near the end that only markers may follow
	for _, c := range commits {
		end, ok := ends[c.TopicPartition]
		if c.share {
			var p kmsg.FetchResponseTopicPartition
			p, ok = logs[c.TopicPartition]
			end, c.retained = p.HighWatermark, p.HighWatermark-p.LogStartOffset
		}
		if ok {
			if c.lag = max(end-c.offset, 0); c.lag > 0 && c.lag <= fewOffsets {
				near = append(near, c)
			}
		}
	}
	for len(near) > 0 { // at most fewOffsets rounds: a fetch names one offset for each partition
		round := map[coordinator.TopicPartition][]*commit{}
		near = slices.DeleteFunc(near, func(c *commit) bool {
			others := round[c.TopicPartition]
			if others != nil && others[0].offset != c.offset {
				return false
			}
			round[c.TopicPartition] = append(others, c)
			return true
		})
		h.discountMarkers(ctx, leader, round)
	}
}

func (h *Host) remoteEnds(ctx context.Context, leader int32, commits []*commit) map[coordinator.TopicPartition]int64 {
	req, asked := &kmsg.ListOffsetsRequest{Version: 3, ReplicaID: -1}, map[coordinator.TopicPartition]bool{}
	for _, c := range commits {
		if !asked[c.TopicPartition] {
			asked[c.TopicPartition] = true
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{
				Topic: c.Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: c.Partition, Timestamp: -1}},
			})
		}
	}
	resp, err := h.config.Request(ctx, leader, req)
	if err != nil {
		return nil
	}
	ends := map[coordinator.TopicPartition]int64{}
	for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				ends[coordinator.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p.Offset
			}
		}
	}
	return ends
}

func (h *Host) discountMarkers(ctx context.Context, leader int32, commits map[coordinator.TopicPartition][]*commit) {
	offsets := make(map[coordinator.TopicPartition]int64, len(commits))
	for p, same := range commits {
		offsets[p] = same[0].offset
	}
	for p, fetched := range h.remoteFetch(ctx, leader, offsets) {
		for _, c := range commits[p] {
			if markersReach(fetched.RecordBatches, c.offset+c.lag) {
				c.lag = 0
			}
		}
	}
}

// remoteFetch reads a few bytes at each offset. It leaves out the partitions that fail.
func (h *Host) remoteFetch(ctx context.Context, leader int32, offsets map[coordinator.TopicPartition]int64,
) map[coordinator.TopicPartition]kmsg.FetchResponseTopicPartition {
	if len(offsets) == 0 {
		return nil
	}
	req := &kmsg.FetchRequest{Version: 6, ReplicaID: -1, MaxBytes: 16 << 20}
	for p, offset := range offsets {
		req.Topics = append(req.Topics, kmsg.FetchRequestTopic{
			Topic:      p.Topic,
			Partitions: []kmsg.FetchRequestTopicPartition{{Partition: p.Partition, FetchOffset: offset, PartitionMaxBytes: fewBytes}},
		})
	}
	resp, err := h.config.Request(ctx, leader, req)
	if err != nil {
		return nil
	}
	fetched := map[coordinator.TopicPartition]kmsg.FetchResponseTopicPartition{}
	for _, t := range resp.(*kmsg.FetchResponse).Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				fetched[coordinator.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p
			}
		}
	}
	return fetched
}
