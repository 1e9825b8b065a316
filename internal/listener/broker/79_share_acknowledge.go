package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharefetch"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharepartition"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # ShareAcknowledge (79): versions 1-2
//
// Accepts, releases or rejects records that the member holds, all or none of each partition. The answer waits until that is
// durable. Epoch -1 then closes the session and releases the member's other records.
//
//	v2  renewal of locks
//
// Errors: SHARE_SESSION_NOT_FOUND, INVALID_SHARE_SESSION_EPOCH. Errors of a partition: INVALID_RECORD_STATE for records that the
// member does not hold; INVALID_REQUEST for malformed ranges; NOT_LEADER_OR_FOLLOWER, after which the records may come again.
func shareAcknowledgeAPI() api {
	return api{
		key: 79, name: "ShareAcknowledge", min: 1, max: 2, served: 1, flexible: 0,
		shape:  shape{text(), text(), fixed(4), fixed(1).since(2), shareTopicsShape()}, // group, member, epoch, renewal
		access: access{group: auth.Read, topics: auth.Read},
		handle: decoding(kmsg.NewPtrShareAcknowledgeRequest, (*call).shareAcknowledge),
	}
}

type shareAcknowledgeAnswer struct{ *shareCall }

func (c *call) shareAcknowledge(req *kmsg.ShareAcknowledgeRequest) (answer, error) {
	if req.ShareSessionEpoch == sharefetch.OpenEpoch {
		return c.reply(errorResponse(req, sharestate.ErrSessionEpoch)), nil
	}
	s, err := c.beginShare(known(req.GroupID), known(req.MemberID), req.ShareSessionEpoch)
	if err != nil {
		return c.reply(errorResponse(req, err)), nil
	}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			var acks []sharepartition.Ack
			for _, b := range p.AcknowledgementBatches {
				acks = append(acks, sharepartition.Ack{First: b.FirstOffset, Last: b.LastOffset, Types: b.AcknowledgeTypes})
			}
			s.acknowledge(assignor.Partition{Topic: t.TopicID, Index: p.Partition}, acks, req.IsRenewAck)
		}
	}
	s.forwardAcks(req.IsRenewAck)
	if req.ShareSessionEpoch == sharefetch.CloseEpoch {
		s.member.Close()
	}
	return shareAcknowledgeAnswer{s}, nil
}

func (a shareAcknowledgeAnswer) write(w *answerWriter) error {
	a.awaitCommits(w.ctx)
	resp := &kmsg.ShareAcknowledgeResponse{AcquisitionLockTimeoutMillis: a.member.LockMs()}
	for _, items := range a.byTopic() {
		topic := kmsg.ShareAcknowledgeResponseTopic{TopicID: items[0].id.Topic}
		for _, it := range items {
			p := kmsg.ShareAcknowledgeResponseTopicPartition{Partition: it.id.Index, ErrorCode: codeByTopic(it.ackErr, true), ErrorMessage: message(it.ackErr)}
			p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = a.redirect(it)
			topic.Partitions = append(topic.Partitions, p)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	for _, e := range a.endpoints() {
		resp.NodeEndpoints = append(resp.NodeEndpoints, kmsg.ShareAcknowledgeResponseNodeEndpoint(e))
	}
	return a.send(w, resp, a.weight())
}
