package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # EndTxn (26): versions 0-5
//
// Commits or aborts a transaction. The answer is sent when the decision is durable; the markers follow, after a crash too.
//
//	v2  PRODUCER_FENCED instead of INVALID_PRODUCER_EPOCH
//	v3  flexible
//	v5  transaction version 2: the epoch is bumped, and the answer has the producer id and epoch to continue with
//
// Errors: INVALID_PRODUCER_ID_MAPPING, PRODUCER_FENCED, INVALID_TXN_STATE, CONCURRENT_TRANSACTIONS, and those of every
// coordinator API.
func endTxnAPI() api {
	return api{
		key: 26, name: "EndTxn", min: 0, max: 5, served: 0, flexible: 3,
		shape:  shape{text(), fixed(8 + 2 + 1)},
		access: access{transactionalID: auth.Write},
		handle: transactional(kmsg.NewPtrEndTxnRequest, (*call).endTxn),
	}
}

func (c *call) endTxn(req *kmsg.EndTxnRequest) (answer, error) {
	end := &txn.End{
		ID: txn.ID(req.TransactionalID), Producer: txn.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch},
		Commit: req.Commit, BumpEpoch: c.version >= 5,
	}
	return c.laterTxn(end, func(a *txn.Answer) kmsg.Response {
		return &kmsg.EndTxnResponse{ErrorCode: txnCode(a.Err, c.version >= 2, false), ProducerID: a.Producer.ID, ProducerEpoch: a.Producer.Epoch}
	}), nil
}
