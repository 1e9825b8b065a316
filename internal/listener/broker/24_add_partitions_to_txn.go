package broker

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # AddPartitionsToTxn (24): versions 0-5
//
// Adds partitions to a transaction, all or none. Clients send up to version 3, and not at all under transaction version 2.
// Later versions come from the leaders of partitions.
//
//	v2  PRODUCER_FENCED instead of INVALID_PRODUCER_EPOCH
//	v3  flexible
//	v4  several transactions; verify only
//	v5  TRANSACTION_ABORTABLE instead of INVALID_TXN_STATE
//
// Errors of a partition: UNKNOWN_TOPIC_OR_PARTITION, with OPERATION_NOT_ATTEMPTED for the others;
// INVALID_PRODUCER_ID_MAPPING, PRODUCER_FENCED, CONCURRENT_TRANSACTIONS, TRANSACTION_ABORTABLE, and those of every
// coordinator API.
func addPartitionsToTxnAPI() api {
	topics := list(250, text(), listOf(200, fixed(4)))
	return api{
		key: 24, name: "AddPartitionsToTxn", min: 0, max: 5, served: 0, flexible: 3,
		shape: shape{
			text().until(3), fixed(8 + 2).until(3), topics.until(3),
			list(800, text(), fixed(8+2+1), topics).since(4),
		},
		access: access{topics: auth.Write, inHandler: true},
		handle: decoding(kmsg.NewPtrAddPartitionsToTxnRequest, (*call).addPartitionsToTxn),
	}
}

var errNotAttempted = &codedError{codeOperationNotAttempted, "another partition of the request was refused"}

func (c *call) addPartitionsToTxn(req *kmsg.AddPartitionsToTxnRequest) (answer, error) {
	var denied error
	if c.version >= 4 {
		denied = c.authorize(auth.ClusterAction, auth.Cluster())
	} else {
		denied = c.authorize(auth.Write, auth.TransactionalID(req.TransactionalID))
	}
	switch {
	case denied != nil || c.server.options.Transactions == nil:
		return c.reply(errorResponse(req, cmp.Or(denied, coordinator.ErrNotAvailable))), nil
	case c.version >= 4:
		return c.addPartitionsForLeader(req), nil
	}
	add := &txn.Add{ID: txn.ID(req.TransactionalID), Producer: txn.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}}
	topics := c.server.backend.Topics()
	var refused []error // by partition
	for _, rt := range req.Topics {
		t, unknown := c.findTopic(topics, topicRef{name: rt.Topic})
		if isInternalName(rt.Topic) {
			unknown = errTopicDenied
		}
		for _, index := range rt.Partitions {
			add.Partitions = append(add.Partitions, txn.Partition{Topic: rt.Topic, Partition: index})
			refused = append(refused, checkPartition(t, index, unknown))
		}
	}
	respond := func(a *txn.Answer) kmsg.Response {
		resp := kmsg.NewPtrAddPartitionsToTxnResponse()
		resp.Topics = make([]kmsg.AddPartitionsToTxnResponseTopic, len(req.Topics))
		for i, rt := range req.Topics {
			out := make([]kmsg.AddPartitionsToTxnResponseTopicPartition, len(rt.Partitions))
			for j, index := range rt.Partitions {
				out[j].Partition, out[j].ErrorCode = index, txnCode(cmp.Or(refused[j], a.Err), c.version >= 2, false)
			}
			resp.Topics[i].Topic, resp.Topics[i].Partitions, refused = rt.Topic, out, refused[len(out):]
		}
		return resp
	}
	if cmp.Or(refused...) != nil {
		return c.reply(respond(&txn.Answer{Err: errNotAttempted})), nil
	}
	return c.laterTxn(add, respond), nil
}

// addPartitionsForLeader serves another node, which has checked the partitions and the client's permissions.
func (c *call) addPartitionsForLeader(req *kmsg.AddPartitionsToTxnRequest) answer {
	calls := make([]asked, len(req.Transactions))
	for i, t := range req.Transactions {
		add := &txn.Add{ID: txn.ID(t.TransactionalID), Producer: txn.Producer{ID: t.ProducerID, Epoch: t.ProducerEpoch}, VerifyOnly: t.VerifyOnly}
		for _, rt := range t.Topics {
			for _, index := range rt.Partitions {
				add.Partitions = append(add.Partitions, txn.Partition{Topic: rt.Topic, Partition: index})
			}
		}
		calls[i] = c.askTxn(add)
	}
	return c.later(calls, func(answers []coordinator.Answer) kmsg.Response {
		resp := kmsg.NewPtrAddPartitionsToTxnResponse()
		resp.Transactions = make([]kmsg.AddPartitionsToTxnResponseTransaction, len(answers))
		for i, t := range req.Transactions {
			result := &resp.Transactions[i]
			result.TransactionalID = t.TransactionalID
			for _, rt := range t.Topics {
				out := make([]kmsg.AddPartitionsToTxnResponseTransactionTopicPartition, len(rt.Partitions))
				for j, index := range rt.Partitions {
					err := answers[i].(*txn.Answer).PartitionError(txn.Partition{Topic: rt.Topic, Partition: index})
					out[j].Partition, out[j].ErrorCode = index, txnCode(err, true, c.version >= 5)
				}
				result.Topics = append(result.Topics, kmsg.AddPartitionsToTxnResponseTransactionTopic{Topic: rt.Topic, Partitions: out})
			}
		}
		return resp
	})
}
