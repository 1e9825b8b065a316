package grouphost

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/lag"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// remoteLags asks the leader of partitions how far commits are behind. What it does not answer stays unknown.
func (h *Host) remoteLags(ctx context.Context, leader int32, commits []*commit) {
	send := func(ctx context.Context, req *kmsg.FetchRequest) (kmsg.Response, error) {
		req.Version = 12 // the only one with both tagged fields and names of topics
		return h.config.Request(ctx, leader, req)
	}
	starts, ends := h.remoteOffsets(ctx, leader, commits, partition.Earliest), h.remoteOffsets(ctx, leader, commits, partition.Latest)
	shared := map[lag.Partition]int64{}
	for _, c := range commits {
		if end, ok := ends[c.Partition]; ok && c.share {
			shared[c.Partition] = end
		}
	}
	// ListOffsets stops at the first record that is not due. A fetch there reports the high watermark.
	logs := lag.Fetch(ctx, send, nil, shared, 0)
	var positions []*lag.Position
	for _, c := range commits {
		start, hasStart := starts[c.Partition]
		end, hasEnd := ends[c.Partition]
		if c.share {
			log, fetched := logs[c.Partition]
			end, hasEnd = log.HighWatermark, fetched
		}
		if hasStart && hasEnd {
			c.Start, c.End = start, end
			positions = append(positions, &c.Position)
		}
	}
	lag.Measure(ctx, positions, func(ctx context.Context, offsets map[lag.Partition]int64, maxBytes int) map[lag.Partition][]byte {
		return lag.Batches(lag.Fetch(ctx, send, nil, offsets, maxBytes))
	})
}

// remoteOffsets lists a named offset of the commits' partitions. It leaves out those that fail.
func (h *Host) remoteOffsets(ctx context.Context, leader int32, commits []*commit, name int64) map[lag.Partition]int64 {
	req, asked := &kmsg.ListOffsetsRequest{Version: 3, ReplicaID: -1}, map[lag.Partition]bool{}
	for _, c := range commits {
		if !asked[c.Partition] {
			asked[c.Partition] = true
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{
				Topic: c.Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: c.Index, Timestamp: name}},
			})
		}
	}
	resp, err := h.config.Request(ctx, leader, req)
	if err != nil {
		return nil
	}
	offsets := map[lag.Partition]int64{}
	for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				offsets[lag.Partition{Topic: t.Topic, Index: p.Partition}] = p.Offset
			}
		}
	}
	return offsets
}
