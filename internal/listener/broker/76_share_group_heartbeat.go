package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharegroup"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # ShareGroupHeartbeat (76): version 1
//
// A member joins a share group (KIP-932), reports its subscription, gets its assignment, and leaves. It is assigned every
// partition of its topics.
//
// Errors: INVALID_REQUEST, GROUP_ID_NOT_FOUND (also for a group of another kind), UNKNOWN_MEMBER_ID, FENCED_MEMBER_EPOCH,
// GROUP_MAX_SIZE_REACHED, TOPIC_AUTHORIZATION_FAILED, and those of every coordinator API.
func shareGroupHeartbeatAPI() api {
	return api{
		key: 76, name: "ShareGroupHeartbeat", min: 1, max: 1, served: 1, flexible: 0,
		shape:  shape{text(), text(), fixed(4), text(), listOf(100, text())}, // group, member, epoch, rack, topics
		access: access{group: auth.Read, inHandler: true},
		handle: decoding(kmsg.NewPtrShareGroupHeartbeatRequest, (*call).shareGroupHeartbeat),
	}
}

func (c *call) shareGroupHeartbeat(req *kmsg.ShareGroupHeartbeatRequest) (answer, error) {
	for _, topic := range req.SubscribedTopicNames {
		if err := c.authorize(auth.Describe, auth.Topic(topic)); err != nil {
			return c.reply(errorResponse(req, err)), nil
		}
	}
	beat := sharegroup.Heartbeat{ID: req.MemberID, Member: sharegroup.Member{
		Epoch: req.MemberEpoch, Rack: known(req.RackID), ClientID: c.clientID, ClientHost: c.clientHost(), Topics: req.SubscribedTopicNames,
	}}
	return c.askShare(req.GroupID, beat, func(a *coordinator.ShareAnswer) kmsg.Response {
		if a.Err != nil {
			return errorResponse(req, a.Err)
		}
		h := a.Heartbeat
		resp := &kmsg.ShareGroupHeartbeatResponse{MemberID: &req.MemberID, MemberEpoch: h.Epoch, HeartbeatIntervalMillis: h.IntervalMs}
		if h.Assignment != nil {
			resp.Assignment = &kmsg.ShareGroupHeartbeatResponseAssignment{}
		}
		for _, t := range h.Assignment {
			resp.Assignment.TopicPartitions = append(resp.Assignment.TopicPartitions,
				kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{TopicID: t.ID, Partitions: partitionNumbers(t.Partitions)})
		}
		return resp
	})
}
