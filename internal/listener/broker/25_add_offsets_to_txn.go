package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # AddOffsetsToTxn (25): versions 0-4
//
// Adds a group's partition of __consumer_offsets to a transaction. It returns the errors of AddPartitionsToTxn.
//
//	v2  PRODUCER_FENCED instead of INVALID_PRODUCER_EPOCH
//	v3  flexible
func addOffsetsToTxnAPI() api {
	return api{
		key: 25, name: "AddOffsetsToTxn", min: 0, max: 4, served: 0, flexible: 3,
		shape:  shape{text(), fixed(8 + 2), text()},
		access: access{transactionalID: auth.Write, group: auth.Read},
		handle: transactional(kmsg.NewPtrAddOffsetsToTxnRequest, (*call).addOffsetsToTxn),
	}
}

func (c *call) addOffsetsToTxn(req *kmsg.AddOffsetsToTxnRequest) (answer, error) {
	ctx, cancel := context.WithTimeout(c.conn.ctx, autoCreateTimeout)
	defer cancel()
	offsets, err := c.server.options.Transactions.OffsetsPartition(ctx, req.Group)
	if err != nil {
		return c.reply(errorResponse(req, err)), nil
	}
	add := &txn.Add{
		ID: txn.ID(req.TransactionalID), Producer: txn.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch},
		Partitions: []txn.Partition{offsets},
	}
	return c.laterTxn(add, func(a *txn.Answer) kmsg.Response {
		return &kmsg.AddOffsetsToTxnResponse{ErrorCode: txnCode(a.Err, c.version >= 2, false)}
	}), nil
}
