package broker

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// verification is the outcome of asking the transaction coordinator about a batch.
type verification struct {
	guard partition.Guard
	err   error
}

var errMixedProducers = &codedError{codeInvalidProducerIDMapping, "the transactional batches of a request must have one producer id and epoch"}

// verifyTransaction asks the coordinator, once for the whole request, about the batches that would open a transaction in
// their partition. From version 12 on that adds the partitions to the transaction. The connection's next request waits
// meanwhile, which keeps a producer's batches in order.
func (p *producing) verifyTransaction() {
	if p.req.TransactionID == nil || p.server.options.Transactions == nil {
		return
	}
	add := &txn.Add{ID: txn.ID(strings.Clone(*p.req.TransactionID)), VerifyOnly: p.version < 12}
	var opening []*kmsg.ProduceRequestTopicPartition
	p.verified = map[*kmsg.ProduceRequestTopicPartition]verification{}
	for i, found := range p.found {
		for j := range p.req.Topics[i].Partitions {
			rp := &p.req.Topics[i].Partitions[j]
			h, err := batch.ParseHeader(rp.Records)
			if err != nil || !h.IsTransactional() {
				continue
			}
			log, err := p.logOf(found.topic, rp, found.unknown)
			v := verification{err: err}
			if err == nil {
				v.guard, v.err = log.StartVerification(h, !add.VerifyOnly)
			}
			switch producer := (txn.Producer{ID: h.ProducerID, Epoch: h.ProducerEpoch}); {
			case v.guard == 0:
			case opening != nil && producer != add.Producer:
				v.err = errMixedProducers
			default:
				add.Producer, opening = producer, append(opening, rp)
				add.Partitions = append(add.Partitions, txn.Partition{Topic: found.topic.Name, Partition: rp.Partition})
			}
			p.verified[rp] = v
		}
	}
	if opening == nil {
		return
	}
	ctx, cancel := context.WithTimeout(p.conn.ctx, min(groupTimeout, p.deadline.Sub(p.arrived)))
	defer cancel()
	a := p.server.options.Transactions.Enlist(ctx, add)
	for i, rp := range opening {
		if err := a.PartitionError(add.Partitions[i]); err != nil {
			p.verified[rp] = verification{err: p.unverified(err)}
		}
	}
}

// unverified gives an error of the coordinator a code that producers expect from Produce.
func (p *producing) unverified(err error) error {
	code := txnCode(err, false, p.version >= 11)
	switch {
	case code == codeConcurrentTransactions && p.version < 12,
		code == codeCoordinatorLoadInProgress, code == codeCoordinatorNotAvailable, code == codeNotCoordinator:
		code = kerr.NotEnoughReplicas.Code // as Kafka does: every producer retries it
	}
	return &codedError{code, "the transaction could not be verified: " + err.Error()}
}
