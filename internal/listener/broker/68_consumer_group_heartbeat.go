package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/consumergroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # ConsumerGroupHeartbeat (68): versions 0-1
//
// The one request of the consumer protocol (KIP-848): a member joins, reports its subscription and partitions, gets its
// assignment, and leaves. Null fields are unchanged.
//
//	v1  regular expressions; the client makes its member id
//
// Errors: INVALID_REQUEST, UNSUPPORTED_ASSIGNOR, INVALID_REGULAR_EXPRESSION, GROUP_ID_NOT_FOUND (also for a classic group
// that cannot be converted), UNKNOWN_MEMBER_ID, FENCED_MEMBER_EPOCH, UNRELEASED_INSTANCE_ID, FENCED_INSTANCE_ID,
// GROUP_MAX_SIZE_REACHED, and those of every coordinator API.
func consumerGroupHeartbeatAPI() api {
	return api{
		key: 68, name: "ConsumerGroupHeartbeat", min: 0, max: 1, served: 0, flexible: 0,
		shape: shape{
			text(), text(), fixed(4), text(), text(), fixed(4), // group, member, epoch, instance, rack, rebalance timeout
			listOf(100, text()), text().since(1), text(), // topics, regular expression, assignor
			list(100, fixed(16), listOf(150, fixed(4))),
		},
		access: access{group: auth.Read, inHandler: true},
		handle: decoding(kmsg.NewPtrConsumerGroupHeartbeatRequest, (*call).consumerGroupHeartbeat),
	}
}

func (c *call) consumerGroupHeartbeat(req *kmsg.ConsumerGroupHeartbeatRequest) (answer, error) {
	if err := c.checkConsumerHeartbeat(req); err != nil {
		return c.reply(errorResponse(req, err)), nil
	}
	h := &coordinator.ConsumerHeartbeat{Group: req.Group, Heartbeat: consumergroup.Heartbeat{
		MemberID: req.MemberID, Epoch: req.MemberEpoch, InstanceID: known(req.InstanceID), Rack: known(req.RackID),
		ClientID: c.clientID, ClientHost: c.clientHost(), RebalanceMs: req.RebalanceTimeoutMillis,
		Topics: req.SubscribedTopicNames, Regex: req.SubscribedTopicRegex, Assignor: known(req.ServerAssignor),
	}}
	if session := c.session; !session.Unrestricted() {
		h.MayDescribe = func(topic string) bool { return session.Allowed(auth.Describe, auth.Topic(topic)) }
	}
	if req.Topics != nil {
		h.Owned = []assignor.Partition{}
	}
	for _, t := range req.Topics {
		for _, index := range t.Partitions {
			h.Owned = append(h.Owned, assignor.Partition{Topic: t.TopicID, Index: index})
		}
	}
	return laterAs(c, h, consumerHeartbeatResponse), nil
}

func (c *call) checkConsumerHeartbeat(req *kmsg.ConsumerGroupHeartbeatRequest) error {
	for _, topic := range req.SubscribedTopicNames {
		if err := c.authorize(auth.Describe, auth.Topic(topic)); err != nil {
			return err
		}
	}
	if (req.MemberID == "" && c.version >= 1) || (req.InstanceID != nil && *req.InstanceID == "") || (req.RackID != nil && *req.RackID == "") {
		return &codedError{codeInvalidRequest, "the member id, instance id and rack must not be empty"}
	}
	return nil
}

func consumerHeartbeatResponse(a *coordinator.ConsumerHeartbeatAnswer) kmsg.Response {
	resp := &kmsg.ConsumerGroupHeartbeatResponse{
		ErrorCode: codeOf(a.Err), ErrorMessage: message(a.Err),
		MemberID: optional(a.MemberID), MemberEpoch: a.Epoch, HeartbeatIntervalMillis: a.IntervalMs,
	}
	if a.HasAssignment {
		resp.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{}
		assignor.ByTopic(a.Assignment, func(id backend.TopicID, indexes []int32) {
			resp.Assignment.Topics = append(resp.Assignment.Topics, kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: id, Partitions: indexes})
		})
	}
	return resp
}
