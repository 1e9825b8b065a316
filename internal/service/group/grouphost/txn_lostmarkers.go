package grouphost

import (
	"cmp"
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
)

// An object topic can lose a marker with its WAL store, and keep the records before it. The coordinator has completed that transaction,
// and would never end it again. It is committed only if the coordinator's state proves that outcome, and is otherwise aborted.
//
// Invariant: a commit marker ends only records of the transaction that was committed. So a producer cannot add a partition to a
// transaction while its records from before the loss are open there, and a transaction that was undecided at the loss is aborted.
// docs/developing/protocol.md has the rules for markers that are late, lost again or not yet durable.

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
	// outcomes has what the loaded records prove, by the epoch of a transaction's records. A producer's next request replaces its
	// coordinator's state, perhaps before the log has answered.
	outcomes map[txn.Producer]txn.Status
}

// noteOutcome takes each state that a shard loads.
func (l *shortenedLogs) noteOutcome(s *txn.State) {
	if s == nil || !s.EpochBumped || (s.Status != txn.CompleteCommit && s.Status != txn.CompleteAbort) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.ends) > 0 {
		l.outcomes[txn.Producer{ID: s.Producer.ID, Epoch: s.Producer.Epoch - 1}] = s.Status
	}
}

// outcome returns [txn.Empty] if that of the producer's open transaction is unknown.
func (l *shortenedLogs) outcome(p partition.Producer) txn.Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.outcomes[txn.Producer{ID: p.ID, Epoch: p.Epoch}]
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
	if len(l.ends) == 0 {
		l.outcomes = nil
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
	return slices.ContainsFunc(s.Partitions, h.hasLoss)
}

// hasLoss is false for a topic that was deleted, also if another has its name.
func (h *TxnHost) hasLoss(at txn.Partition) bool {
	topic, _, err := h.options.Locate(at.Topic, at.Partition)
	if err != nil {
		return false
	}
	_, found := h.options.LostFrom[topic.ID][at.Partition]
	return found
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
	h.shortened.outcomes = map[txn.Producer]txn.Status{}
	for id, partitions := range h.options.LostFrom {
		topic, exists := h.options.Topics().ByID(id)
		if !exists {
			continue
		}
		for index, end := range partitions {
			h.shortened.ends[txn.Partition{Topic: topic.Name, Partition: index}] = end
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

// endUnlessCoordinated ends a transaction, unless a coordinator is going to. records are this node's, and are newer than t.
func (h *TxnHost) endUnlessCoordinated(ctx context.Context, t openTxn, records []txn.Record) error {
	i := indexOfProducer(records, t.producer.ID)
	if i < 0 {
		if isOurs, err := h.leadsOrphan(ctx, t); err != nil || !isOurs {
			return err
		}
		return h.replaceMarker(ctx, "", t)
	}
	if state := records[i].State; state.Status.Open() && slices.Contains(state.Partitions, t.at) {
		return nil
	}
	return h.replaceMarker(ctx, records[i].ID, t)
}

// abortEarlier comes before the markers of a transaction from before the loss. They would also end an earlier transaction whose marker
// was lost: a commit with the wrong outcome, and an abort without naming it. It retries until ctx ends.
func (h *TxnHost) abortEarlier(ctx context.Context, r txn.Record) error {
	retry := backoff.Policy{Min: firstBackoff, Max: maxBackoff}
	isCommit := r.State.Status == txn.PrepareCommit
	for _, at := range r.State.Partitions {
		end, isShortened := h.shortened.end(at)
		for attempt := 0; isShortened; attempt++ {
			open, err := h.openBelow(ctx, at, end)
			for _, t := range open {
				if t.producer.ID == r.State.Producer.ID && (!isCommit || !isLastOf(r.State, t.producer)) {
					err = h.replaceMarker(ctx, r.ID, t)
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

// replaceMarker ends a transaction with its outcome, or aborts it if that is unknown.
func (h *TxnHost) replaceMarker(ctx context.Context, id string, t openTxn) error {
	p := t.producer
	// The coordinator's state was read after t. It may have changed because the transaction has ended as usual.
	still, err := h.openBelow(ctx, t.at, p.TxnStart+1)
	if err != nil || !slices.Contains(still, t) {
		return err
	}
	outcome := h.shortened.outcome(p)
	marker := partition.Marker{
		ProducerID: p.ID, ProducerEpoch: p.Epoch, CoordinatorEpoch: max(p.CoordinatorEpoch, 0), Commit: outcome == txn.CompleteCommit,
		OpenedBelow: p.TxnStart + 1, // its epochs may also be those of the producer's next transaction
	}
	if _, err := h.attemptMarkers(ctx, id, marker, []txn.Partition{t.at}); err != nil {
		return err
	}
	log := h.options.Env.Log.With("topic", t.at.Topic, "partition", t.at.Partition, "first_offset", p.TxnStart, "transactional_id", id)
	if outcome == txn.Empty {
		log.Warn("aborted a transaction whose outcome was lost with the WAL store; its producer may have committed it")
	} else {
		log.Warn("ended a transaction whose marker was lost with the WAL store", "committed", marker.Commit)
	}
	return nil
}

// leadsOrphan reports whether this node leads a transaction's partition, and every shard has answered that it lacks its producer.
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
	byLeader := map[int32][]byte{}
	for index, shard := range states.Partitions {
		if shard.Leader < 0 {
			return false, kerr.CoordinatorNotAvailable
		}
		if byLeader[shard.Leader] == nil {
			byLeader[shard.Leader] = make([]byte, len(states.Partitions))
		}
		byLeader[shard.Leader][index] = 1
	}
	for leader, shards := range byLeader {
		if found, err := h.coordinates(ctx, leader, shards, t.producer.ID); found || err != nil {
			return false, err
		}
	}
	return true, nil
}

// coordinates reports whether some shards of a node have a producer; see [TxnHost.ListShards].
func (h *TxnHost) coordinates(ctx context.Context, node int32, shards []byte, producerID int64) (bool, error) {
	if node == h.options.Env.NodeID {
		records, err := h.ListShards(ctx, shards)
		return indexOfProducer(records, producerID) >= 0, err
	}
	req := &kmsg.ListTransactionsRequest{ProducerIDFilters: []int64{producerID}}
	req.UnknownTags.Set(kafkaext.ShardsTag, shards)
	raw, err := h.options.Request(ctx, node, req)
	if err != nil {
		return false, err
	}
	resp := raw.(*kmsg.ListTransactionsResponse)
	return len(resp.TransactionStates) > 0, kerr.ErrorForCode(resp.ErrorCode)
}

// ListShards returns the transactional ids of the shards at whose indexes wanted is not 0. It fails unless all of them answer here,
// whereas [TxnHost.List] leaves out those that are offline or have moved.
func (h *TxnHost) ListShards(ctx context.Context, wanted []byte) (all []txn.Record, _ error) {
	for index, flag := range wanted {
		if flag == 0 {
			continue
		}
		answer := h.shards.SubmitTo(int32(index), &txn.List{}).Wait(ctx).(*txn.Answer)
		if answer.Err != nil {
			return nil, answer.Err
		}
		all = append(all, answer.States...)
	}
	return all, nil
}

func indexOfProducer(records []txn.Record, id int64) int {
	return slices.IndexFunc(records, func(r txn.Record) bool { return r.State.Producer.ID == id })
}

// openBelow returns the open transactions that begin below an offset, in a partition that any node leads. All others there
// have a durable marker.
func (h *TxnHost) openBelow(ctx context.Context, at txn.Partition, end int64) (open []openTxn, _ error) {
	producers, err := h.producersOf(ctx, at, end)
	if !h.hasLoss(at) {
		return nil, nil
	}
	for _, p := range producers {
		if p.TxnStart >= 0 && p.TxnStart < end {
			open = append(open, openTxn{at: at, producer: p})
		}
	}
	return open, err
}

// DurableProducers returns the producers of a partition that this node leads. A log shows a transaction as ended while its marker is
// in flight, so this waits for the markers of those that began below an offset.
func (h *TxnHost) DurableProducers(ctx context.Context, at txn.Partition, below int64) ([]partition.Producer, error) {
	log, _, err := h.options.Lead(at.Topic, at.Partition)
	if err != nil {
		return nil, err
	}
	producers, err := log.Producers()
	if err != nil {
		return nil, err
	}
	end := log.Offsets().LogEnd
	waker := partition.NewWaker()
	log.Watch(waker)
	defer log.Unwatch(waker)
	for o := log.Offsets(); o.HighWatermark < end && o.LastStable < below; o = log.Offsets() {
		select {
		case <-waker.C():
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return producers, nil
}

// producersOf is [TxnHost.DurableProducers] at the partition's leader.
func (h *TxnHost) producersOf(ctx context.Context, at txn.Partition, below int64) (producers []partition.Producer, _ error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	_, located, err := h.options.Locate(at.Topic, at.Partition)
	switch {
	case err != nil:
		return nil, err
	case located.Leader < 0:
		return nil, kerr.LeaderNotAvailable
	case located.Leader == h.options.Env.NodeID:
		return h.DurableProducers(ctx, at, below)
	}
	topics := []kmsg.DescribeProducersRequestTopic{{Topic: at.Topic, Partitions: []int32{at.Partition}}}
	req := &kmsg.DescribeProducersRequest{Topics: topics}
	req.UnknownTags.Set(kafkaext.OpenedBelowTag, binary.AppendVarint(nil, below))
	raw, err := h.options.Request(ctx, located.Leader, req)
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
