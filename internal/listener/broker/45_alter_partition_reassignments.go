package broker

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # AlterPartitionReassignments (45): versions 0-1
//
// Starts to move partitions to other replicas; null replicas cancel a move. The answer is sent once the request is in the
// metadata log. Old replicas are removed when the new ones are in sync. A partition of an object topic moves to the first of its
// new replicas, and nothing is copied.
//
//	v1  the client may forbid a change of the replication factor
//
// Errors of a partition: UNKNOWN_TOPIC_OR_PARTITION, INVALID_REPLICA_ASSIGNMENT, INVALID_REPLICATION_FACTOR,
// NO_REASSIGNMENT_IN_PROGRESS, REQUEST_TIMED_OUT.
func alterPartitionReassignmentsAPI() api {
	return api{
		key: 45, name: "AlterPartitionReassignments", min: 0, max: 1, served: 0, flexible: 0,
		shape:  shape{fixed(4), fixed(1).since(1), list(160, text(), list(500, fixed(4), listOf(4, fixed(4))))},
		access: access{cluster: auth.Alter},
		handle: decoding(kmsg.NewPtrAlterPartitionAssignmentsRequest, (*call).alterPartitionReassignments),
	}
}

func (c *call) alterPartitionReassignments(req *kmsg.AlterPartitionAssignmentsRequest) (answer, error) {
	resp, topics := kmsg.NewPtrAlterPartitionAssignmentsResponse(), c.server.backend.Topics()
	resp.AllowReplicationFactorChange = c.version == 0 || req.AllowReplicationFactorChange
	var moves []backend.Reassignment
	var results []*kmsg.AlterPartitionAssignmentsResponseTopicPartition
	resp.Topics = make([]kmsg.AlterPartitionAssignmentsResponseTopic, len(req.Topics))
	for i, rt := range req.Topics {
		out := make([]kmsg.AlterPartitionAssignmentsResponseTopicPartition, len(rt.Partitions))
		resp.Topics[i].Topic, resp.Topics[i].Partitions = rt.Topic, out
		for j, rp := range rt.Partitions {
			id, p, err := findPartition(topics, rt.Topic, rp.Partition)
			if err == nil && rp.Replicas != nil && !resp.AllowReplicationFactorChange && len(rp.Replicas) != len(p.Replicas)-len(p.Removing) {
				err = &codedError{codeInvalidReplicationFactor, "The reassignment would change the replication factor."}
			}
			out[j].Partition, out[j].ErrorCode, out[j].ErrorMessage = rp.Partition, codeOf(err), message(err)
			if err == nil {
				c.audit("reassign partition", rt.Topic, fmt.Sprintf("partition %d to %v", rp.Partition, rp.Replicas))
				move := backend.Reassignment{PartitionID: id, Replicas: rp.Replicas}
				rp.UnknownTags.Each(func(tag uint32, _ []byte) { move.Release = move.Release || tag == kafkaext.ReleaseTag })
				moves, results = append(moves, move), append(results, &out[j])
			}
		}
	}
	ctx, cancel := c.adminContext(req.TimeoutMillis)
	defer cancel()
	for i, err := range c.server.cluster().Reassign(ctx, moves) {
		results[i].ErrorCode, results[i].ErrorMessage = codeByTopic(err, false), message(err)
	}
	return c.reply(resp), nil
}
