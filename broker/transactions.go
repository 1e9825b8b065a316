package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/coordinator"
	"github.com/tidemark-io/tidemark/internal/group/txn"
	"github.com/tidemark-io/tidemark/partition"
)

// Transactions is what the broker asks of the transaction coordinator. All methods are safe for concurrent use, and
// block at most until their context ends.
type Transactions interface {
	// Find returns the node that coordinates a transactional id, and creates the coordinator's topic if there is none.
	Find(ctx context.Context, id string) (node int32, err error)

	// Submit hands a request to this node's coordinator and does not wait. The answer is a *txn.Answer.
	Submit(req txn.Request) GroupCall

	// List returns the transactional ids that this node coordinates, sorted.
	List(ctx context.Context) ([]txn.Record, error)

	// Enlist sends a request to its coordinator, on whichever node, and waits for the answer.
	Enlist(ctx context.Context, req *txn.Add) *txn.Answer

	// OffsetsPartition returns the partition that holds the offsets of a group.
	OffsetsPartition(ctx context.Context, group string) (txn.Partition, error)

	// CommitOffsets enlists the group's partition as add says, and submits the commit as part of that transaction.
	CommitOffsets(ctx context.Context, add txn.Add, commit *coordinator.Commit) (GroupCall, error)

	// WriteMarkers appends a marker to partitions that this node leads, and returns a result for each once it is durable.
	WriteMarkers(ctx context.Context, m partition.Marker, partitions []txn.Partition) []error
}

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
