package broker

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # WriteTxnMarkers (27): versions 1-2
//
// Appends markers to partitions that this node leads, and answers when they are durable. It comes from a transaction
// coordinator on another node, or from an administrator who aborts a hanging transaction.
//
//	v2  transaction version
//
// Errors of a partition: UNKNOWN_TOPIC_OR_PARTITION, NOT_LEADER_OR_FOLLOWER, INVALID_PRODUCER_EPOCH,
// TRANSACTION_COORDINATOR_FENCED, INVALID_TXN_STATE, INVALID_REQUEST, KAFKA_STORAGE_ERROR, REQUEST_TIMED_OUT.
func writeTxnMarkersAPI() api {
	return api{
		key: 27, name: "WriteTxnMarkers", min: 1, max: 2, served: 1, flexible: 1,
		shape:  shape{list(250, fixed(8+2+1), list(250, text(), listOf(400, fixed(4))), fixed(4), fixed(1).since(2))},
		access: access{inHandler: true},
		handle: decoding(kmsg.NewPtrWriteTxnMarkersRequest, (*call).writeTxnMarkers),
	}
}

const markerTimeout = 10 * time.Second

func (c *call) writeTxnMarkers(req *kmsg.WriteTxnMarkersRequest) (answer, error) {
	denied := c.sessionUnless(auth.Alter).Authorize(auth.ClusterAction, auth.Cluster())
	if denied != nil || c.server.options.Transactions == nil {
		return c.reply(errorResponse(req, cmp.Or(denied, coordinator.ErrNotAvailable))), nil
	}
	ctx, cancel := context.WithTimeout(c.conn.ctx, markerTimeout)
	defer cancel()
	resp := kmsg.NewPtrWriteTxnMarkersResponse()
	for _, m := range req.Markers {
		var partitions []txn.Partition
		for _, rt := range m.Topics {
			for _, index := range rt.Partitions {
				partitions = append(partitions, txn.Partition{Topic: rt.Topic, Partition: index})
			}
		}
		if !c.session.ExemptFromQuotas(c.clientID) { // not a coordinator
			c.audit("end transaction", fmt.Sprint("producer ", m.ProducerID), fmt.Sprintf("commit=%t partitions=%v", m.Committed, partitions))
		}
		errs := c.server.options.Transactions.WriteMarkers(ctx, partition.Marker{
			ProducerID: m.ProducerID, ProducerEpoch: m.ProducerEpoch, CoordinatorEpoch: m.CoordinatorEpoch,
			Commit: m.Committed, EpochBumped: m.TransactionVersion >= 2, OpenedBelow: openedBelow(&m.UnknownTags),
		}, partitions)
		result := kmsg.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID}
		for _, rt := range m.Topics {
			out := make([]kmsg.WriteTxnMarkersResponseMarkerTopicPartition, len(rt.Partitions))
			for i, index := range rt.Partitions {
				out[i].Partition, out[i].ErrorCode = index, codeByTopic(errs[i], false)
			}
			errs = errs[len(out):]
			result.Topics = append(result.Topics, kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: rt.Topic, Partitions: out})
			c.writeMarkerAtLeaders(ctx, m, result.Topics[len(result.Topics)-1])
		}
		resp.Markers = append(resp.Markers, result)
	}
	return c.reply(resp), nil
}

// openedBelow returns the value of [kafkaext.OpenedBelowTag], or 0.
func openedBelow(tags *kmsg.Tags) int64 {
	offset, _ := binary.Varint(backend.Tagged(tags, kafkaext.OpenedBelowTag))
	return offset
}
