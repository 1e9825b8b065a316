package broker

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # AlterShareGroupOffsets (91): version 0
//
// Sets start offsets of a share group without members, and creates the group if there is none. Delivery counts start anew.
//
// Errors: NON_EMPTY_GROUP, GROUP_ID_NOT_FOUND for a group of another kind, and those of every coordinator API. Errors of a
// partition: TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_OR_PARTITION.
func alterShareGroupOffsetsAPI() api {
	return api{
		key: 91, name: "AlterShareGroupOffsets", min: 0, max: 0, served: 0, flexible: 0,
		shape:  shape{text(), list(300, text(), list(400, fixed(4+8)))},
		access: access{group: auth.Read, topics: auth.Describe}, // as in Kafka 4.4
		handle: decoding(kmsg.NewPtrAlterShareGroupOffsetsRequest, (*call).alterShareGroupOffsets),
	}
}

func (c *call) alterShareGroupOffsets(req *kmsg.AlterShareGroupOffsetsRequest) (answer, error) {
	topics, reset, resp := c.server.backend.Topics(), coordinator.ShareReset{}, kmsg.NewPtrAlterShareGroupOffsetsResponse()
	for _, rt := range req.Topics {
		t, lookup := c.findTopic(topics, topicRef{name: rt.Topic})
		out := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: rt.Topic}
		for _, rp := range rt.Partitions {
			err := checkPartition(t, rp.Partition, lookup)
			if err == nil {
				out.TopicID, reset[assignor.Partition{Topic: t.ID, Index: rp.Partition}] = t.ID, rp.StartOffset
			}
			out.Partitions = append(out.Partitions, kmsg.AlterShareGroupOffsetsResponseTopicPartition{Partition: rp.Partition, ErrorCode: codeOf(err)})
		}
		resp.Topics = append(resp.Topics, out)
	}
	if len(reset) == 0 {
		return c.reply(resp), nil
	}
	c.audit("set offsets", req.GroupID, fmt.Sprintf("%d partitions", len(reset)))
	return c.askShare(req.GroupID, reset, func(a *coordinator.ShareAnswer) kmsg.Response {
		if a.Err != nil {
			return errorResponse(req, a.Err)
		}
		return resp
	})
}
