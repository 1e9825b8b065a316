package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # ListPartitionReassignments (46): version 0
//
// Lists the partitions that are being moved, among those named; null topics mean all. Moves that the controller began, to
// drain a node or to add missing replicas, are included.
//
// Errors: none. Unknown partitions are left out.
func listPartitionReassignmentsAPI() api {
	return api{
		key: 46, name: "ListPartitionReassignments", min: 0, max: 0, served: 0, flexible: 0,
		shape:  shape{fixed(4), list(160, text(), listOf(200, fixed(4)))},
		access: access{cluster: auth.Describe},
		handle: decoding(kmsg.NewPtrListPartitionReassignmentsRequest, (*call).listPartitionReassignments),
	}
}

func (c *call) listPartitionReassignments(req *kmsg.ListPartitionReassignmentsRequest) (answer, error) {
	resp, topics := kmsg.NewPtrListPartitionReassignmentsResponse(), c.server.backend.Topics()
	moving := func(p backend.Partition) bool { return len(p.Adding)+len(p.Removing) > 0 }
	if req.Topics == nil {
		for t := range topics.All() {
			req.Topics = append(req.Topics, kmsg.ListPartitionReassignmentsRequestTopic{Topic: t.Name, Partitions: partitionsWhere(t, moving)})
		}
	}
	for _, rt := range req.Topics {
		out := kmsg.ListPartitionReassignmentsResponseTopic{Topic: rt.Topic}
		for _, index := range rt.Partitions {
			if _, p, err := findPartition(topics, rt.Topic, index); err == nil && moving(p) {
				out.Partitions = append(out.Partitions, kmsg.ListPartitionReassignmentsResponseTopicPartition{
					Partition: index, Replicas: p.Replicas, AddingReplicas: p.Adding, RemovingReplicas: p.Removing,
				})
			}
		}
		if out.Partitions != nil {
			resp.Topics = append(resp.Topics, out)
		}
	}
	return c.reply(resp), nil
}
