package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # DescribeTransactions (65): version 0
//
// Describes transactional ids. Topics that the client may not describe are left out.
//
// Errors of an id: TRANSACTIONAL_ID_NOT_FOUND, and those of every coordinator API.
func describeTransactionsAPI() api {
	return api{
		key: 65, name: "DescribeTransactions", min: 0, max: 0, served: 0, flexible: 0,
		shape:  shape{listOf(700, text())},
		access: access{inHandler: true},
		handle: decoding(kmsg.NewPtrDescribeTransactionsRequest, (*call).describeTransactions),
	}
}

func (c *call) describeTransactions(req *kmsg.DescribeTransactionsRequest) (answer, error) {
	ids := unique(req.TransactionalIDs, func(id string) string { return id })
	calls := make([]asked, len(ids))
	for i, id := range ids {
		describe := &txn.Describe{ID: txn.ID(id)}
		switch err := c.authorize(auth.Describe, auth.TransactionalID(id)); {
		case err != nil:
			calls[i].call = refusedCall{describe.Refuse(err)}
		case c.server.options.Transactions == nil:
			calls[i].call = refusedCall{describe.Refuse(coordinator.ErrNotAvailable)}
		default:
			calls[i] = c.askTxn(describe)
		}
	}
	return c.later(calls, func(answers []coordinator.Answer) kmsg.Response {
		resp := kmsg.NewPtrDescribeTransactionsResponse()
		resp.TransactionStates = make([]kmsg.DescribeTransactionsResponseTransactionState, len(ids))
		for i, a := range answers {
			out := &resp.TransactionStates[i]
			out.TransactionalID = ids[i]
			out.ErrorCode = codeOf(a.Error())
			if a.Error() != nil {
				continue
			}
			s := a.(*txn.Answer).States[0].State
			out.State, out.TimeoutMillis, out.StartTimestamp = s.Status.String(), s.TimeoutMs, -1
			out.ProducerID, out.ProducerEpoch = s.Producer.ID, s.Producer.Epoch
			if s.Status.Open() {
				out.StartTimestamp = s.StartedMs
			}
			txn.ByTopic(s.Partitions, func(topic string, indexes []int32) {
				if c.allowed(auth.Describe, auth.Topic(topic)) {
					out.Topics = append(out.Topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: topic, Partitions: indexes})
				}
			})
		}
		return resp
	}), nil
}
