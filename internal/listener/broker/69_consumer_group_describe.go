package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # ConsumerGroupDescribe (69): versions 0-1
//
// Describes groups of the consumer protocol: epochs, and each member's current and target assignment.
//
//	v1  member type: 0 classic, 1 consumer
//
// Errors of a group: GROUP_ID_NOT_FOUND, for a classic group too, on which tools fall back to DescribeGroups;
// TOPIC_AUTHORIZATION_FAILED if the client may not describe an assigned topic; and those of every coordinator API.
func consumerGroupDescribeAPI() api {
	return api{
		key: 69, name: "ConsumerGroupDescribe", min: 0, max: 1, served: 0, flexible: 0,
		shape:  shape{listOf(800, text()), fixed(1)},
		access: access{eachGroup: auth.Describe},
		handle: decoding(kmsg.NewPtrConsumerGroupDescribeRequest, (*call).consumerGroupDescribe),
	}
}

func (c *call) consumerGroupDescribe(req *kmsg.ConsumerGroupDescribeRequest) (answer, error) {
	groups := unique(req.Groups, func(g string) string { return g })
	calls := make([]asked, len(groups))
	for i, g := range groups {
		calls[i] = c.askFor(g, &coordinator.ConsumerDescribe{Group: g})
	}
	return c.later(calls, func(answers []coordinator.Answer) kmsg.Response {
		resp := kmsg.NewPtrConsumerGroupDescribeResponse()
		resp.Groups = make([]kmsg.ConsumerGroupDescribeResponseGroup, len(groups))
		for i, g := range groups {
			out, d := &resp.Groups[i], answers[i].(*coordinator.ConsumerDescription)
			out.Group, out.AuthorizedOperations = g, operationsNotAsked
			members, err := c.describedConsumers(d)
			if err != nil {
				out.ErrorCode, out.ErrorMessage = codeOf(err), groupMessage(err, g)
				continue
			}
			out.State, out.Epoch, out.AssignmentEpoch, out.AssignorName, out.Members = d.State, d.Epoch, d.TargetEpoch, d.Assignor, members
			if req.IncludeAuthorizedOperations {
				out.AuthorizedOperations = c.operations(auth.Group(g))
			}
		}
		return resp
	}), nil
}

func (c *call) describedConsumers(d *coordinator.ConsumerDescription) ([]kmsg.ConsumerGroupDescribeResponseGroupMember, error) {
	topics, err := c.server.backend.Topics(), d.Err
	named := func(partitions []assignor.Partition) (a kmsg.Assignment) {
		assignor.ByTopic(partitions, func(id backend.TopicID, indexes []int32) {
			switch t, exists := topics.ByID(id); {
			case !exists:
			case c.allowed(auth.Describe, auth.Topic(t.Name)):
				a.TopicPartitions = append(a.TopicPartitions, kmsg.AssignmentTopicPartition{TopicID: id, Topic: t.Name, Partitions: indexes})
			default:
				err = errTopicDenied
			}
		})
		return a
	}
	members := make([]kmsg.ConsumerGroupDescribeResponseGroupMember, len(d.Members))
	for i, m := range d.Members {
		members[i] = kmsg.ConsumerGroupDescribeResponseGroupMember{
			MemberID: m.ID, InstanceID: optional(m.InstanceID), RackID: optional(m.Rack), MemberEpoch: m.Epoch,
			ClientID: m.ClientID, ClientHost: m.ClientHost, SubscribedTopics: m.Topics, SubscribedTopicRegex: new(m.Regex),
			Assignment: named(m.Assigned.Sorted()), TargetAssignment: named(m.Target),
		}
		if m.Classic == nil {
			members[i].MemberType = 1
		}
	}
	return members, err
}
