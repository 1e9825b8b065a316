package broker

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharegroup"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/shareapi"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # DescribeShareGroupOffsets (90): versions 0-1
//
// Returns the start offsets of share groups in the named partitions, or in all that they have one in. It is -1 where there is
// none, also for an unknown group or topic.
//
//	v1  lag: the records that are not finished, including those that are held or not due
//
// Errors of a group: those of every coordinator API. Errors of a partition: TOPIC_AUTHORIZATION_FAILED.
func describeShareGroupOffsetsAPI() api {
	return api{
		key: 90, name: "DescribeShareGroupOffsets", min: 0, max: 1, served: 0, flexible: 0,
		shape:  shape{list(900, text(), list(300, text(), listOf(200, fixed(4))))},
		access: access{eachGroup: auth.Describe, topics: auth.Describe},
		handle: decoding(kmsg.NewPtrDescribeShareGroupOffsetsRequest, (*call).describeShareGroupOffsets),
	}
}

func (c *call) describeShareGroupOffsets(req *kmsg.DescribeShareGroupOffsetsRequest) (answer, error) {
	groups := unique(req.Groups, func(g kmsg.DescribeShareGroupOffsetsRequestGroup) string { return g.GroupID })
	calls := make([]asked, len(groups))
	for i, g := range groups {
		calls[i] = c.describeShareGroup(g.GroupID)
	}
	return c.later(calls, func(answers []coordinator.Answer) kmsg.Response {
		resp := &kmsg.DescribeShareGroupOffsetsResponse{Groups: make([]kmsg.DescribeShareGroupOffsetsResponseGroup, len(groups))}
		for i, g := range groups {
			out, a := &resp.Groups[i], answers[i].(*coordinator.ShareAnswer)
			out.GroupID = g.GroupID
			if a.Err != nil && !errors.Is(a.Err, coordinator.ErrGroupNotFound) {
				out.ErrorCode, out.ErrorMessage = codeOf(a.Err), message(a.Err)
				continue
			}
			if g.Topics == nil {
				g.Topics = c.describableShareTopics(a.Offsets)
			}
			out.Topics = c.describedShareOffsets(g.Topics, a.Offsets, shareapi.IsProgressAsked(&g.UnknownTags))
		}
		return resp
	}), nil
}

func (c *call) describableShareTopics(offsets []sharegroup.Offset) (topics []kmsg.DescribeShareGroupOffsetsRequestGroupTopic) {
	for _, o := range offsets {
		if n := len(topics); n > 0 && topics[n-1].Topic == o.Topic {
			topics[n-1].Partitions = append(topics[n-1].Partitions, o.Index)
		} else if c.allowed(auth.Describe, auth.Topic(o.Topic)) {
			topics = append(topics, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: o.Topic, Partitions: []int32{o.Index}})
		}
	}
	return topics
}

func (c *call) describedShareOffsets(wanted []kmsg.DescribeShareGroupOffsetsRequestGroupTopic, offsets []sharegroup.Offset, withProgress bool,
) (topics []kmsg.DescribeShareGroupOffsetsResponseGroupTopic) {
	stored := map[coordinator.TopicPartition]sharegroup.Offset{}
	for _, o := range offsets {
		stored[coordinator.TopicPartition{Topic: o.Topic, Partition: o.Index}] = o
	}
	var lags map[coordinator.TopicPartition]int64
	shares := c.server.options.Shares
	if shares != nil {
		lags = shares.Lags(c.conn.ctx, offsets)
	}
	for _, rt := range wanted {
		out := kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: rt.Topic}
		t, err := c.findTopic(c.server.backend.Topics(), topicRef{name: rt.Topic})
		if err == nil {
			out.TopicID = t.ID
		}
		for _, index := range rt.Partitions {
			p := kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{Partition: index, StartOffset: -1, Lag: -1, ErrorCode: deniedCode(err)}
			key := coordinator.TopicPartition{Topic: rt.Topic, Partition: index}
			if o, ok := stored[key]; ok && err == nil && shares != nil {
				p.StartOffset, p.LeaderEpoch, p.Lag = o.Start, o.LeaderEpoch, lags[key]
				shareFailures(o).Attach(&p.UnknownTags)
				if withProgress {
					shareapi.Progress{Topic: o.Topic, Partition: o.Index, Next: o.Next, Unfinished: o.Ranges}.Attach(&p.UnknownTags)
				}
			}
			out.Partitions = append(out.Partitions, p)
		}
		topics = append(topics, out)
	}
	return topics
}

func shareFailures(o sharegroup.Offset) shareapi.Failures {
	f := shareapi.Failures{Topic: o.Topic, Partition: o.Index, GivenUp: o.GivenUp.Total, Waiting: o.Failed}
	for _, r := range o.GivenUp.Recent {
		f.Latest = append(f.Latest, [2]int64{r.First, r.Last})
	}
	return f
}
