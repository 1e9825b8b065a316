package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # WriteShareGroupState (85): versions 0-1
//
// Between nodes: the leader of a partition stores a change of the state that it has loaded with ReadShareGroupState. The answer
// waits until the change is durable.
//
// Errors: those of ReadShareGroupState.
func writeShareGroupStateAPI() api {
	return api{
		key: 85, name: "WriteShareGroupState", min: 0, max: 1, served: 0, flexible: 0,
		shape:  shape{text(), list(300, fixed(16), list(400, fixed(4+4+4+8), fixed(4).since(1), list(100, fixed(8+8+1+2))))},
		access: access{cluster: auth.ClusterAction},
		handle: decoding(kmsg.NewPtrWriteShareGroupStateRequest, (*call).writeShareGroupState),
	}
}

func (c *call) writeShareGroupState(req *kmsg.WriteShareGroupStateRequest) (answer, error) {
	if len(req.Topics) != 1 || len(req.Topics[0].Partitions) != 1 {
		return c.reply(errorResponse(req, errOneSharePartition)), nil
	}
	topic, p := req.Topics[0].TopicID, req.Topics[0].Partitions[0]
	store := coordinator.ShareStore{
		Partition: assignor.Partition{Topic: topic, Index: p.Partition}, Token: p.StateEpoch, Change: sharestate.FromBatches(p.StartOffset, p.StateBatches),
	}
	return c.askShare(req.GroupID, store, func(a *coordinator.ShareAnswer) kmsg.Response {
		return &kmsg.WriteShareGroupStateResponse{Topics: []kmsg.WriteShareGroupStateResponseTopic{{
			TopicID: topic, Partitions: []kmsg.WriteShareGroupStateResponseTopicPartition{{Partition: p.Partition, ErrorCode: codeOf(a.Err)}},
		}}}
	})
}
