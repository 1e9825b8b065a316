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
// and would never end it again. It remembers only the outcome of each producer's last transaction, so an earlier one is aborted.

// openTxn is a transaction that is open in a partition.
type openTxn struct {
	at       txn.Partition
	producer partition.Producer
}

// shortenedLogs has the offsets at which logs went on after a loss, while a transaction from before may be open there.
type shortenedLogs struct {
	mu   sync.Mutex
	ends map[txn.Partition]int64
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

func (l *shortenedLogs) forget(at txn.Partition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.ends, at)
}

// watchShortenedLogs must be called before a shard is loaded. Every node looks at all those logs, and ends the transactions that it
// coordinates, until none is open that began before a loss.
func (h *TxnHost) watchShortenedLogs() {
	h.shortened.ends = map[txn.Partition]int64{}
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
		retry := backoff.Policy{Min: firstBackoff, Max: 5 * time.Second}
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
		if err == nil && len(found) == 0 {
			h.shortened.forget(at)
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

// abortEarlier comes before the markers of a commit, which would also commit an earlier transaction of the producer whose abort was
// lost. It retries until ctx ends.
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

// isLastOf reports whether a producer's open transaction in a partition is the last one that its coordinator has decided.
func isLastOf(s *txn.State, p partition.Producer) bool {
	if s.EpochBumped {
		return s.Producer.Epoch == p.Epoch+1
	}
	return s.Producer.Epoch == p.Epoch && p.LastTimestamp >= s.StartedMs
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
	h.options.Env.Log.Warn("ended a transaction whose marker was lost with the WAL store", "topic", t.at.Topic, "partition", t.at.Partition,
		"first_offset", p.TxnStart, "transactional_id", id, "committed", marker.Commit, "outcome_known", outcome != txn.Empty)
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
