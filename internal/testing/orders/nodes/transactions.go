package nodes

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
)

const transactionalID = "p"

// transaction is guarded by the cluster's lock.
type transaction struct {
	mayCommit   bool // its producer has asked for that
	isCommitted bool // that was acknowledged, or one of its records was shown
}

// producer keeps one epoch for all its transactions, as librdkafka does. It makes one call after another, and repeats each until
// it succeeds.
type producer struct {
	cluster *cluster

	// The cluster's lock guards these.
	asked, done int // calls
	hasFailed   bool

	// These belong to the running call.
	id        int64
	epoch     int16
	sequences map[string]int32 // nil before the first call
	open      *transaction
}

func newProducer(c *cluster) *producer { return &producer{cluster: c} }

// WriteInTransaction adds a record to the open transaction, or to a new one. The scene needs the topic [Transactions].
func WriteInTransaction(topic string) Action {
	return action(func(c *cluster) bool {
		return c.producer.enqueue(func() bool { return c.producer.write(c.history(topic)) })
	}, "writes to %s in a transaction", topic)
}

// Commit commits the open transaction.
func Commit() Action {
	return action(func(c *cluster) bool { return c.producer.enqueue(func() bool { return c.producer.end(true) }) }, "commits")
}

// Abort aborts the open transaction.
func Abort() Action {
	return action(func(c *cluster) bool { return c.producer.enqueue(func() bool { return c.producer.end(false) }) }, "aborts")
}

// enqueue runs a call after the earlier ones, and reports whether it succeeded in time for the next step.
func (p *producer) enqueue(call func() bool) bool {
	c := p.cluster
	turn := locked(c, func() int {
		p.asked++
		return p.asked
	})
	c.background(func() {
		c.await(c.life, func() bool { return p.done == turn-1 })
		hasSucceeded := locked(c, func() bool { return !p.hasFailed }) && c.life.Err() == nil && call()
		c.update(func() {
			p.hasFailed = !hasSucceeded
			p.done++
		})
	})
	return c.awaitFor(2*requestPatience, func() bool { return p.done >= turn && !p.hasFailed })
}

// send repeats a request to the leader of a topic. Nothing fences the producer, so no error may be final.
func (p *producer) send(topic, name string, request func(client) error) bool {
	c := p.cluster
	var err error
	c.retry(recoveryTime, func() bool {
		err = request(c.at(c.leader(topic)))
		code, isAnswer := errors.AsType[*kerr.Error](err)
		return err == nil || (isAnswer && !code.Retriable && code != kerr.ConcurrentTransactions)
	})
	if err != nil && c.life.Err() == nil {
		c.failf("the producer's %s fails: %v", name, err)
	}
	return err == nil
}

func (p *producer) begin() bool {
	p.open = &transaction{}
	if p.sequences != nil {
		return true
	}
	p.sequences = map[string]int32{}
	return p.send(Transactions, "InitProducerId", func(coordinator client) error {
		request := &kmsg.InitProducerIDRequest{Version: 1, TransactionalID: new(transactionalID), TransactionTimeoutMillis: int32((10 * time.Minute).Milliseconds())}
		response, err := request.RequestWith(p.cluster.life, coordinator)
		if err != nil {
			return err
		}
		p.id = response.ProducerID
		p.epoch = response.ProducerEpoch
		return kerr.ErrorForCode(response.ErrorCode)
	})
}

func (p *producer) write(h *history) bool {
	if p.open == nil && !p.begin() {
		return false
	}
	isAdded := p.send(Transactions, "AddPartitionsToTxn", func(coordinator client) error {
		request := &kmsg.AddPartitionsToTxnRequest{Version: 3, TransactionalID: transactionalID, ProducerID: p.id, ProducerEpoch: p.epoch}
		request.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: h.Name, Partitions: []int32{0}}}
		response, err := request.RequestWith(p.cluster.life, coordinator)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
	})
	r := p.cluster.newRecord(h, "", false, p.open)
	options := batch.BuilderOptions{HasProducer: true, Transactional: true, ProducerID: p.id, ProducerEpoch: p.epoch, BaseSequence: p.sequences[h.Name]}
	p.sequences[h.Name]++
	return isAdded && p.send(h.Name, "Produce", func(leader client) error { return leader.produce(h, r, options) })
}

func (p *producer) end(commit bool) bool {
	c := p.cluster
	t := p.open
	p.open = nil
	c.update(func() { t.mayCommit = commit })
	hasEnded := p.send(Transactions, "EndTxn", func(coordinator client) error {
		request := &kmsg.EndTxnRequest{Version: 3, TransactionalID: transactionalID, ProducerID: p.id, ProducerEpoch: p.epoch, Commit: commit}
		response, err := request.RequestWith(c.life, coordinator)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(response.ErrorCode)
	})
	c.update(func() { t.isCommitted = t.isCommitted || (hasEnded && commit) })
	return hasEnded
}
