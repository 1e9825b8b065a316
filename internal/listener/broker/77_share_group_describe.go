package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # ShareGroupDescribe (77): version 1
//
// Describes share groups and their members.
//
// Errors of a group: GROUP_ID_NOT_FOUND; TOPIC_AUTHORIZATION_FAILED if the client may not describe an assigned topic; and those of
// every coordinator API.
func shareGroupDescribeAPI() api {
	return api{
		key: 77, name: "ShareGroupDescribe", min: 1, max: 1, served: 1, flexible: 0,
		shape:  shape{listOf(900, text()), fixed(1)},
		access: access{eachGroup: auth.Describe},
		handle: decoding(kmsg.NewPtrShareGroupDescribeRequest, (*call).shareGroupDescribe),
	}
}

func (c *call) describeShareGroup(group string) asked {
	return c.askFor(group, &coordinator.ShareRequest{Group: group, Op: coordinator.ShareDescribe{}})
}

func (c *call) shareGroupDescribe(req *kmsg.ShareGroupDescribeRequest) (answer, error) {
	groups := unique(req.GroupIDs, func(g string) string { return g })
	calls := make([]asked, len(groups))
	for i, g := range groups {
		calls[i] = c.describeShareGroup(g)
	}
	return c.later(calls, func(answers []coordinator.Answer) kmsg.Response {
		resp := &kmsg.ShareGroupDescribeResponse{Groups: make([]kmsg.ShareGroupDescribeResponseGroup, len(groups))}
		for i, g := range groups {
			out, a := &resp.Groups[i], answers[i].(*coordinator.ShareAnswer)
			out.GroupID, out.AuthorizedOperations = g, operationsNotAsked
			members, err := c.describedShareMembers(a)
			if err != nil {
				out.ErrorCode, out.ErrorMessage = codeOf(err), groupMessage(err, g)
				continue
			}
			out.GroupState, out.GroupEpoch, out.AssignmentEpoch, out.Assignor, out.Members = string(a.State), a.Epoch, a.Epoch, "simple", members
			if req.IncludeAuthorizedOperations {
				out.AuthorizedOperations = c.operations(auth.Group(g))
			}
		}
		return resp
	}), nil
}

func (c *call) describedShareMembers(a *coordinator.ShareAnswer) (members []kmsg.ShareGroupDescribeResponseGroupMember, err error) {
	for _, m := range a.Members {
		out := kmsg.ShareGroupDescribeResponseGroupMember{
			MemberID: m.ID, RackID: optional(m.Rack), MemberEpoch: m.Epoch, ClientID: m.ClientID, ClientHost: m.ClientHost, SubscribedTopicNames: m.Topics,
		}
		for _, t := range m.Assignment {
			if !c.allowed(auth.Describe, auth.Topic(t.Name)) {
				return nil, errTopicDenied
			}
			out.Assignment.TopicPartitions = append(out.Assignment.TopicPartitions,
				kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{TopicID: t.ID, Topic: t.Name, Partitions: partitionNumbers(t.Partitions)})
		}
		members = append(members, out)
	}
	return members, a.Err
}
