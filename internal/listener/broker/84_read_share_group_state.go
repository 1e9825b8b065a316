package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # ReadShareGroupState (84): version 0
//
// Between nodes: the leader of a partition loads the state of a share group from the group's coordinator, which fences earlier
// leaders. Package sharestate says what the fields mean; the state epoch is the token for writes.
//
// Errors: INVALID_REQUEST unless one partition is named; GROUP_ID_NOT_FOUND, FENCED_STATE_EPOCH, and those of every coordinator API.
func readShareGroupStateAPI() api {
	return api{
		key: 84, name: "ReadShareGroupState", min: 0, max: 0, served: 0, flexible: 0,
		shape:  shape{text(), list(300, fixed(16), list(400, fixed(4+4)))},
		access: access{cluster: auth.ClusterAction},
		handle: decoding(kmsg.NewPtrReadShareGroupStateRequest, (*call).readShareGroupState),
	}
}

func (c *call) readShareGroupState(req *kmsg.ReadShareGroupStateRequest) (answer, error) {
	if len(req.Topics) != 1 || len(req.Topics[0].Partitions) != 1 {
		return c.reply(errorResponse(req, errOneSharePartition)), nil
	}
	topic, p := req.Topics[0].TopicID, req.Topics[0].Partitions[0]
	load := coordinator.ShareLoad{Partition: assignor.Partition{Topic: topic, Index: p.Partition}, LeaderEpoch: p.LeaderEpoch}
	return c.askShare(req.GroupID, load, func(a *coordinator.ShareAnswer) kmsg.Response {
		return &kmsg.ReadShareGroupStateResponse{Topics: []kmsg.ReadShareGroupStateResponseTopic{{
			TopicID: topic, Partitions: []kmsg.ReadShareGroupStateResponseTopicPartition{{
				Partition: p.Partition, ErrorCode: codeOf(a.Err), StateEpoch: a.Token, StartOffset: a.Loaded.Next,
				StateBatches: sharestate.Batches[kmsg.ReadShareGroupStateResponseTopicPartitionStateBatch](a.Loaded),
			}},
		}}}
	})
}
