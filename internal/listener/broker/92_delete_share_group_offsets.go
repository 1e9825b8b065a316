package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # DeleteShareGroupOffsets (92): version 0
//
// Deletes the state of a share group without members in whole topics. It starts there again by share.auto.offset.reset.
//
// Errors: NON_EMPTY_GROUP, GROUP_ID_NOT_FOUND, and those of every coordinator API. Errors of a topic: TOPIC_AUTHORIZATION_FAILED,
// UNKNOWN_TOPIC_OR_PARTITION.
func deleteShareGroupOffsetsAPI() api {
	return api{
		key: 92, name: "DeleteShareGroupOffsets", min: 0, max: 0, served: 0, flexible: 0,
		shape:  shape{text(), list(400, text())},
		access: access{group: auth.Delete, topics: auth.Read},
		handle: decoding(kmsg.NewPtrDeleteShareGroupOffsetsRequest, (*call).deleteShareGroupOffsets),
	}
}

func (c *call) deleteShareGroupOffsets(req *kmsg.DeleteShareGroupOffsetsRequest) (answer, error) {
	topics, chosen, resp := c.server.backend.Topics(), map[backend.TopicID]bool{}, kmsg.NewPtrDeleteShareGroupOffsetsResponse()
	for _, rt := range req.Topics {
		t, err := c.findTopic(topics, topicRef{name: rt.Topic})
		out := kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: rt.Topic, ErrorCode: codeOf(err), ErrorMessage: message(err)}
		if err == nil {
			c.audit("delete offsets", req.GroupID, t.Name)
			out.TopicID, chosen[t.ID] = t.ID, true
		}
		resp.Topics = append(resp.Topics, out)
	}
	forget := coordinator.ShareForget(func(p assignor.Partition) bool { return chosen[p.Topic] })
	return c.askShare(req.GroupID, forget, func(a *coordinator.ShareAnswer) kmsg.Response {
		if a.Err != nil {
			return errorResponse(req, a.Err)
		}
		return resp
	})
}
