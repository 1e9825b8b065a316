package kclient

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// extent is the readable range of a partition: offsets from Start up to, but not including, End.
type extent struct {
	Start, End int64
}

// The special times of a ListOffsets request.
const (
	LatestTime   = -1
	EarliestTime = -2
)

// Listed is one requested offset, or why there is none.
type Listed struct {
	Offset int64
	Err    error
}

// AskOffsets asks for one offset of each of a topic's partitions: that of the first record at or after a time in
// milliseconds, or latestTime or earliestTime. An offset is -1 if there is no such record.
func AskOffsets(
	ctx context.Context, kc *kgo.Client, topic string, partitions []int32, time int64, committed bool,
) (map[int32]Listed, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	if committed {
		req.IsolationLevel = 1
	}
	rt := kmsg.NewListOffsetsRequestTopic()
	rt.Topic = topic
	out := make(map[int32]Listed, len(partitions))
	for _, p := range partitions {
		rp := kmsg.NewListOffsetsRequestTopicPartition()
		rp.Partition, rp.Timestamp, rp.CurrentLeaderEpoch = p, time, -1
		rt.Partitions = append(rt.Partitions, rp)
		out[p] = Listed{Err: errors.New("it is missing from the server's answer")}
	}
	req.Topics = append(req.Topics, rt)
	for _, shard := range kc.RequestSharded(ctx, req) {
		if errors.Is(shard.Err, kerr.LeaderNotAvailable) {
			for _, t := range shard.Req.(*kmsg.ListOffsetsRequest).Topics {
				for _, p := range t.Partitions {
					out[p.Partition] = Listed{-1, shard.Err}
				}
			}
			continue
		}
		if shard.Err != nil {
			return nil, fmt.Errorf("topic %q: asking for offsets: %w", topic, shard.Err)
		}
		for _, t := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range t.Partitions {
				out[p.Partition] = Listed{p.Offset, kerr.ErrorForCode(p.ErrorCode)}
			}
		}
	}
	return out, nil
}

// listOffsets is askOffsets for callers that need all offsets.
func listOffsets(
	ctx context.Context, kc *kgo.Client, topic string, partitions []int32, time int64, committed bool,
) (map[int32]int64, error) {
	answers, err := AskOffsets(ctx, kc, topic, partitions, time, committed)
	if err != nil {
		return nil, err
	}
	offsets := make(map[int32]int64, len(partitions))
	for _, p := range slices.Sorted(maps.Keys(answers)) {
		if err := answers[p].Err; err != nil {
			return nil, Explain("topic", topic, fmt.Errorf("partition %d: %w", p, err))
		}
		offsets[p] = answers[p].Offset
	}
	return offsets, nil
}

// Extents returns the readable ranges of partitions; committed leaves out what open transactions hold back.
func Extents(ctx context.Context, kc *kgo.Client, topic string, partitions []int32, committed bool) (map[int32]extent, error) {
	starts, err := listOffsets(ctx, kc, topic, partitions, EarliestTime, false)
	if err != nil {
		return nil, err
	}
	ends, err := listOffsets(ctx, kc, topic, partitions, LatestTime, committed)
	if err != nil {
		return nil, err
	}
	out := make(map[int32]extent, len(partitions))
	for _, p := range partitions {
		out[p] = extent{Start: starts[p], End: max(starts[p], ends[p])}
	}
	return out, nil
}

// Chosen returns the partitions to read: the requested ones, which must exist, or all.
func Chosen(about kadm.TopicDetail, asked []int32) ([]int32, error) {
	all := slices.Sorted(maps.Keys(about.Partitions))
	if len(asked) == 0 {
		return all, nil
	}
	for _, p := range asked {
		if _, ok := about.Partitions[p]; !ok {
			return nil, fmt.Errorf("topic %q has partitions 0 to %d, not %d", about.Topic, len(all)-1, p)
		}
	}
	return asked, nil
}

// TopicDetail asks the server about one topic.
func TopicDetail(ctx context.Context, admin *kadm.Client, topic string) (kadm.TopicDetail, error) {
	details, err := admin.ListTopicsWithInternal(ctx, topic)
	if err != nil {
		return kadm.TopicDetail{}, err
	}
	t, ok := details[topic]
	if !ok {
		return t, Explain("topic", topic, kerr.UnknownTopicOrPartition)
	}
	return t, Explain("topic", topic, t.Err)
}
