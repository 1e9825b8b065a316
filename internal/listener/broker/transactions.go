package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
)

// transactional is [decoding] for the APIs that need [Options.Transactions].
func transactional[R kmsg.Request](fresh func() R, handle func(*call, R) (answer, error)) func(*call) (answer, error) {
	return decoding(fresh, func(c *call, req R) (answer, error) {
		if c.server.options.Transactions == nil {
			return c.reply(errorResponse(req, coordinator.ErrNotAvailable)), nil
		}
		return handle(c, req)
	})
}

// askTxn is [call.ask] for the transaction coordinator.
func (c *call) askTxn(req txn.Request) asked {
	return asked{txnRequest{req}, c.server.options.Transactions.Submit(req)}
}

// txnRequest lets a request to the transaction coordinator wait where those of groups do.
type txnRequest struct{ txn.Request }

// GroupID is empty.
func (txnRequest) GroupID() string { return "" }

// laterTxn is [laterAs] for the transaction coordinator.
func (c *call) laterTxn(req txn.Request, respond func(*txn.Answer) kmsg.Response) answer {
	return c.later([]asked{c.askTxn(req)}, func(answers []coordinator.Answer) kmsg.Response {
		return respond(answers[0].(*txn.Answer))
	})
}

// txnCode is [codeOf] for a client that may not know PRODUCER_FENCED or TRANSACTION_ABORTABLE.
func txnCode(err error, knowsFenced, knowsAbortable bool) int16 {
	switch code := codeOf(err); {
	case code == codeProducerFenced && !knowsFenced:
		return codeInvalidProducerEpoch
	case code == codeTransactionAbortable && !knowsAbortable:
		return codeInvalidTxnState
	default:
		return code
	}
}
