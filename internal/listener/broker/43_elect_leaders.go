package broker

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # ElectLeaders (43): versions 0-2
//
// Elects the preferred replica of each partition, or any replica of one that has no leader. Null topics mean every
// partition that needs it. An unclean election picks the longest log among the running replicas.
//
//	v1  election type; error of the whole response
//	v2  flexible
//
// Errors of a partition: UNKNOWN_TOPIC_OR_PARTITION, ELECTION_NOT_NEEDED, PREFERRED_LEADER_NOT_AVAILABLE,
// ELIGIBLE_LEADERS_NOT_AVAILABLE, REQUEST_TIMED_OUT.
func electLeadersAPI() api {
	return api{
		key: 43, name: "ElectLeaders", min: 0, max: 2, served: 0, flexible: 2,
		shape:  shape{fixed(1).since(1), list(160, text(), listOf(300, fixed(4))), fixed(4)},
		access: access{cluster: auth.Alter},
		handle: decoding(kmsg.NewPtrElectLeadersRequest, (*call).electLeaders),
	}
}

func (c *call) electLeaders(req *kmsg.ElectLeadersRequest) (answer, error) {
	resp, topics, unclean := kmsg.NewPtrElectLeadersResponse(), c.server.backend.Topics(), req.ElectionType == 1
	if req.ElectionType != 0 && !unclean {
		resp.ErrorCode = codeInvalidRequest
		return c.reply(resp), nil
	}
	if req.Topics == nil {
		needed := func(p backend.Partition) bool {
			return len(p.Replicas) > 0 && (p.Leader < 0 || (!unclean && p.Leader != p.Replicas[0]))
		}
		for t := range topics.All() {
			if indexes := partitionsWhere(t, needed); indexes != nil {
				req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{Topic: t.Name, Partitions: indexes})
			}
		}
	}
	var ids []backend.PartitionID
	var results []*kmsg.ElectLeadersResponseTopicPartition
	resp.Topics = make([]kmsg.ElectLeadersResponseTopic, len(req.Topics))
	for i, rt := range req.Topics {
		out := make([]kmsg.ElectLeadersResponseTopicPartition, len(rt.Partitions))
		resp.Topics[i].Topic, resp.Topics[i].Partitions = rt.Topic, out
		for j, index := range rt.Partitions {
			id, _, err := findPartition(topics, rt.Topic, index)
			out[j].Partition, out[j].ErrorCode = index, codeOf(err)
			if err == nil {
				c.audit("elect leader", rt.Topic, fmt.Sprintf("partition %d, unclean=%t", index, unclean))
				ids, results = append(ids, id), append(results, &out[j])
			}
		}
	}
	ctx, cancel := c.adminContext(req.TimeoutMillis)
	defer cancel()
	for i, err := range c.server.cluster().ElectLeaders(ctx, ids, unclean) {
		results[i].ErrorCode, results[i].ErrorMessage = codeByTopic(err, false), message(err)
	}
	return c.reply(resp), nil
}
