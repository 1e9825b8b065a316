package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # TxnOffsetCommit (28): versions 0-6
//
// Stores offsets of a group that take effect when the producer's transaction commits.
//
//	v2  leader epochs
//	v3  flexible; the consumer's generation, member id and instance id, which are checked if given (KIP-447)
//	v4  TRANSACTION_ABORTABLE instead of INVALID_TXN_STATE
//	v5  transaction version 2: no AddOffsetsToTxn is needed
//	v6  topics by id; GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH instead of ILLEGAL_GENERATION
//
// Errors: those of OffsetCommit; INVALID_PRODUCER_ID_MAPPING, INVALID_PRODUCER_EPOCH, TRANSACTION_ABORTABLE.
func txnOffsetCommitAPI() api {
	return api{
		key: 28, name: "TxnOffsetCommit", min: 0, max: 6, served: 0, flexible: 3,
		shape: shape{
			text(), text(), fixed(8 + 2), fixed(4).since(3), text().since(3), text().since(3),
			list(250, text().until(5), fixed(16).since(6), list(500, fixed(4+8), fixed(4).since(2), text())),
		},
		access: access{transactionalID: auth.Write, group: auth.Read, topics: auth.Read},
		handle: transactional(kmsg.NewPtrTxnOffsetCommitRequest, (*call).txnOffsetCommit),
	}
}

func (c *call) txnOffsetCommit(req *kmsg.TxnOffsetCommitRequest) (answer, error) {
	commit := &coordinator.Commit{
		Group: req.Group, MemberID: req.MemberID, InstanceID: known(req.InstanceID), Generation: req.Generation, RetentionMs: -1,
	}
	topics := c.server.backend.Topics()
	resp := kmsg.NewPtrTxnOffsetCommitResponse()
	resp.Topics = make([]kmsg.TxnOffsetCommitResponseTopic, len(req.Topics))
	var open []*int16 // codes that the coordinator decides, in the order of the commit
	for i, rt := range req.Topics {
		out := make([]kmsg.TxnOffsetCommitResponseTopicPartition, len(rt.Partitions))
		resp.Topics[i] = kmsg.TxnOffsetCommitResponseTopic{Topic: rt.Topic, TopicID: rt.TopicID, Partitions: out}
		t, unknown := c.findTopic(topics, topicRef{id: rt.TopicID, name: rt.Topic, byID: c.version >= 6})
		for j, rp := range rt.Partitions {
			out[j].Partition, out[j].ErrorCode = rp.Partition, codeOf(checkPartition(t, rp.Partition, unknown))
			if out[j].ErrorCode == codeNone {
				open = append(open, &out[j].ErrorCode)
				commit.Offsets = append(commit.Offsets, coordinator.CommittedOffset{
					Topic: t.Name, TopicID: t.ID, Partition: rp.Partition, Offset: rp.Offset, LeaderEpoch: rp.LeaderEpoch,
					Metadata: known(rp.Metadata),
				})
			}
		}
	}
	if len(open) == 0 {
		return c.reply(resp), nil
	}
	ctx, cancel := context.WithTimeout(c.conn.ctx, groupTimeout)
	defer cancel()
	submitted, err := c.server.options.Transactions.CommitOffsets(ctx, txn.Add{
		ID: txn.ID(req.TransactionalID), Producer: txn.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}, VerifyOnly: c.version < 5,
	}, commit)
	if err != nil {
		submitted = refusedCall{coordinator.Refuse(commit, err)}
	}
	return c.later([]asked{{commit, submitted}}, func(answers []coordinator.Answer) kmsg.Response {
		a := answers[0].(*coordinator.CommitAnswer)
		for i, code := range open {
			*code = c.txnCommitCode(a.Err)
			if a.Err == nil {
				*code = codeOf(a.Offsets[i])
			}
		}
		return resp
	}), nil
}

func (c *call) txnCommitCode(err error) int16 {
	code := txnCode(err, false, c.version >= 4)
	switch code {
	case codeGroupIDNotFound, codeStaleMemberEpoch:
		if c.version < 6 {
			return codeIllegalGeneration
		}
	case codeConcurrentTransactions, codeCoordinatorLoadInProgress:
		if c.version < 2 {
			return codeCoordinatorNotAvailable // clients of that age treat the other two as fatal
		}
		return codeCoordinatorLoadInProgress
	}
	return code
}
