package grouphost

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/broker"
	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/group/txn"
	"github.com/tidemark-io/tidemark/partition"
)

// An object topic can lose a marker with its WAL store, and keep the records before it. The coordinator has completed that transaction,
// and would never end it again. It is committed only if the coordinator's state proves that outcome, and is otherwise aborted.
//
// Invariant: a commit marker ends only records of the transaction that was committed. So a producer cannot add a partition to a
// transaction while its records from before the loss are open there, and a transaction that was undecided at the loss is aborted.

// lossClockSkew is how far a coordinator's clock may be ahead of the clock that dated a loss.
const lossClockSkew = 10 * time.Minute

// openTxn is a transaction that is open in a partition.
type openTxn struct {
	at       txn.Partition
	producer partition.Producer
}

// shortenedLogs has the offsets at which logs went on after a loss, while a transaction from before may be open there.
type shortenedLogs struct {
	mu   sync.Mutex
	ends map[txn.Partition]int64
	open map[txn.Partition][]openTxn // below the end, in the logs that have answered
}

func (l *shortenedLogs) all() map[txn.Partition]int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.ends)
}

func (l *shortenedLogs) end(at txn.Partition) (end int64, found bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	end, found = l.ends[at]
	return end, found
}

// update records which transactions from before the loss are still open in a log, and forgets a log that has none.
func (l *shortenedLogs) update(at txn.Partition, open []openTxn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open[at] = open
	if len(open) == 0 {
		delete(l.ends, at)
		delete(l.open, at)
	}
}

// blocks reports whether the producer may have a transaction from before the loss open in a partition that it asks to add.
func (l *shortenedLogs) blocks(add *txn.Add) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, at := range add.Partitions {
		if _, isShortened := l.ends[at]; !isShortened {
			continue
		}
		open, hasAnswered := l.open[at]
		if !hasAnswered || slices.ContainsFunc(open, func(t openTxn) bool { return t.producer.ID == add.Producer.ID }) {
			return true
		}
	}
	return false
}

// mayHaveLostRecords reports whether a loaded transaction is undecided, and may have written to a log before that was shortened.
func (h *TxnHost) mayHaveLostRecords(s *txn.State) bool {
	if s == nil || s.Status != txn.Ongoing || s.StartedMs > h.options.LostAtMs+lossClockSkew.Milliseconds() {
		return false
	}
	return slices.ContainsFunc(s.Partitions, func(at txn.Partition) bool {
		_, isShortened := h.options.LostFrom[at.Topic][at.Partition]
		return isShortened
	})
}

// abortInterrupted comes before anything else that a loaded shard does. Like a timeout it raises the producer's epoch, so the producer's
// commit fails. It reports whether the shard can go on.
func (m *machine) abortInterrupted(now int64) bool {
	for id, producer := range m.interrupted {
		out := m.state.Handle(now, 0, &txn.End{ID: txn.ID(id), Producer: producer, BumpEpoch: true})
		if err := out.Replies[0].Answer.Error(); unavailable(err) { // it needs a new producer id
			m.shard.Fail(err)
			return false
		}
		out.Replies = nil // no client has asked
		m.apply(out)
		delete(m.interrupted, id)
		m.host.options.Env.Log.Warn("aborting a transaction that may have lost records with the WAL store", "transactional_id", id)
	}
	return true
}

// watchShortenedLogs must be called before a shard is loaded. Every node looks at all those logs, and ends the transactions that it
// coordinates, until none is open that began before a loss.
func (h *TxnHost) watchShortenedLogs() {
	h.shortened.ends = map[txn.Partition]int64{}
	h.shortened.open = map[txn.Partition][]openTxn{}
	for topic, partitions := range h.options.LostFrom {
		for index, end := range partitions {
			h.shortened.ends[txn.Partition{Topic: topic, Partition: index}] = end
		}
	}
	if len(h.shortened.ends) == 0 {
		return
	}
	env := h.options.Env
	env.Go(func() {
		retry := backoff.Policy{Min: firstBackoff, Max: time.Second}
		for attempt := 1; len(h.shortened.all()) > 0 && backoff.Sleep(env.Life, retry.Delay(attempt-1)) == nil; attempt++ {
			if err := h.replaceLostMarkers(env.Life); err != nil && attempt%warnEvery == 0 {
				env.Log.Warn("transactions that may have lost their markers cannot be ended yet; retrying", "error", err)
			}
		}
	})
}

// replaceLostMarkers makes one attempt, and returns one of its errors.
func (h *TxnHost) replaceLostMarkers(ctx context.Context) (failure error) {
	var open []openTxn
	for at, end := range h.shortened.all() {
		found, err := h.openBelow(ctx, at, end)
		if err == nil {
			h.shortened.update(at, found)
		}
		open = append(open, found...)
		failure = cmp.Or(failure, err)
	}
	if len(open) == 0 {
		return failure
	}
	records, err := h.List(ctx)
	if err != nil {
		return err
	}
	for _, t := range open {
		failure = cmp.Or(h.endUnlessCoordinated(ctx, t, records), failure)
	}
	return failure
}

// endUnlessCoordinated ends a transaction, unless a coordinator is going to. records are those of this node, and newer than t.
func (h *TxnHost) endUnlessCoordinated(ctx context.Context, t openTxn, records []txn.Record) error {
	i := indexOfProducer(records, t.producer.ID)
	if i < 0 {
		if isOurs, err := h.leadsOrphan(ctx, t); err != nil || !isOurs {
			return err
		}
		return h.replaceMarker(ctx, "", t, txn.Empty)
	}
	switch state := records[i].State; {
	case state.Status.Open() && slices.Contains(state.Partitions, t.at):
		return nil
	case !state.Status.Open() && isLastOf(state, t.producer):
		return h.replaceMarker(ctx, records[i].ID, t, state.Status)
	}
	return h.replaceMarker(ctx, records[i].ID, t, txn.Empty)
}

// abortEarlier comes before the markers of a commit that was decided before the loss. They would also commit an earlier transaction
// whose abort was lost. It retries until ctx ends.
func (h *TxnHost) abortEarlier(ctx context.Context, r txn.Record) error {
	retry := backoff.Policy{Min: firstBackoff, Max: maxBackoff}
	for _, at := range r.State.Partitions {
		end, isShortened := h.shortened.end(at)
		for attempt := 0; isShortened; attempt++ {
			open, err := h.openBelow(ctx, at, end)
			for _, t := range open {
				if t.producer.ID == r.State.Producer.ID && !isLastOf(r.State, t.producer) {
					err = h.replaceMarker(ctx, r.ID, t, txn.Empty)
				}
			}
			if err == nil {
				break
			}
			if err := backoff.Sleep(ctx, retry.Delay(attempt)); err != nil {
				return err
			}
		}
	}
	return nil
}

// isLastOf reports whether a producer's open transaction in a partition is certainly the last one that its coordinator has decided.
// Only epochs can prove that. Transactions that share an epoch may be milliseconds apart, which two nodes' clocks cannot tell.
func isLastOf(s *txn.State, p partition.Producer) bool {
	return s.EpochBumped && s.Producer.Epoch == p.Epoch+1
}

// replaceMarker ends a transaction with an outcome. [txn.Empty] is an unknown one, and aborts it.
func (h *TxnHost) replaceMarker(ctx context.Context, id string, t openTxn, outcome txn.Status) error {
	p := t.producer
	// The coordinator's state was read after t. It may have changed because the transaction has ended as usual.
	still, err := h.openBelow(ctx, t.at, p.TxnStart+1)
	if err != nil || !slices.Contains(still, t) {
		return err
	}
	marker := partition.Marker{ProducerID: p.ID, ProducerEpoch: p.Epoch, CoordinatorEpoch: max(p.CoordinatorEpoch, 0), Commit: outcome == txn.CompleteCommit}
	if _, err := h.attemptMarkers(ctx, id, marker, []txn.Partition{t.at}); err != nil {
		return err
	}
	message := "ended a transaction whose marker was lost with the WAL store"
	if outcome == txn.Empty {
		message = "aborted a transaction whose outcome was lost with the WAL store; its producer may have committed it"
	}
	h.options.Env.Log.Warn(message, "topic", t.at.Topic, "partition", t.at.Partition,
		"first_offset", p.TxnStart, "transactional_id", id, "committed", marker.Commit)
	return nil
}

// leadsOrphan reports whether this node leads a transaction's partition, and no node coordinates its producer.
func (h *TxnHost) leadsOrphan(ctx context.Context, t openTxn) (bool, error) {
	self := h.options.Env.NodeID
	if _, located, err := h.options.Locate(t.at.Topic, t.at.Partition); err != nil || located.Leader != self {
		return false, err
	}
	states, exists := h.options.Topics().ByName(txn.Topic)
	if !exists {
		return true, nil
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	asked := map[int32]bool{self: true}
	for index, shard := range states.Partitions {
		if shard.Leader < 0 {
			return false, kerr.CoordinatorNotAvailable
		}
		if _, err := h.topic.Open(int32(index)); err != nil && shard.Leader == self {
			return false, err
		}
		if asked[shard.Leader] {
			continue
		}
		asked[shard.Leader] = true
		raw, err := h.options.Request(ctx, shard.Leader, &kmsg.ListTransactionsRequest{ProducerIDFilters: []int64{t.producer.ID}})
		if err != nil {
			return false, err
		}
		if resp := raw.(*kmsg.ListTransactionsResponse); resp.ErrorCode != 0 || len(resp.TransactionStates) > 0 {
			return false, kerr.ErrorForCode(resp.ErrorCode)
		}
	}
	records, err := h.List(ctx) // a shard may have come here since the caller's list
	return err == nil && indexOfProducer(records, t.producer.ID) < 0, err
}

func indexOfProducer(records []txn.Record, id int64) int {
	return slices.IndexFunc(records, func(r txn.Record) bool { return r.State.Producer.ID == id })
}

// openBelow returns the open transactions that begin below an offset, in a partition that any node leads.
func (h *TxnHost) openBelow(ctx context.Context, at txn.Partition, end int64) (open []openTxn, _ error) {
	producers, err := h.producersOf(ctx, at)
	if errors.Is(err, broker.ErrUnknownPartition) {
		return nil, nil
	}
	for _, p := range producers {
		if p.TxnStart >= 0 && p.TxnStart < end {
			open = append(open, openTxn{at: at, producer: p})
		}
	}
	return open, err
}

func (h *TxnHost) producersOf(ctx context.Context, at txn.Partition) (producers []partition.Producer, _ error) {
	_, located, err := h.options.Locate(at.Topic, at.Partition)
	switch {
	case err != nil:
		return nil, err
	case located.Leader < 0:
		return nil, kerr.LeaderNotAvailable
	case located.Leader == h.options.Env.NodeID:
		log, _, err := h.options.Lead(at.Topic, at.Partition)
		if err != nil {
			return nil, err
		}
		return log.Producers()
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	topics := []kmsg.DescribeProducersRequestTopic{{Topic: at.Topic, Partitions: []int32{at.Partition}}}
	raw, err := h.options.Request(ctx, located.Leader, &kmsg.DescribeProducersRequest{Topics: topics})
	if err != nil {
		return nil, err
	}
	for _, t := range raw.(*kmsg.DescribeProducersResponse).Topics {
		for _, answer := range t.Partitions {
			if err := kerr.ErrorForCode(answer.ErrorCode); err != nil {
				return nil, err
			}
			for _, p := range answer.ActiveProducers {
				producers = append(producers, partition.Producer{
					ID: p.ProducerID, Epoch: int16(p.ProducerEpoch), LastSequence: p.LastSequence, LastTimestamp: p.LastTimestamp,
					CoordinatorEpoch: p.CoordinatorEpoch, TxnStart: p.CurrentTxnStartOffset,
				})
			}
		}
	}
	return producers, nil
}
