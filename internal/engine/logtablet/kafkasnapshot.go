package logtablet

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/format/kafka/index"
	"github.com/tidemark-io/tidemark/internal/format/kafka/producer"
)

// savedKafka is a [kafkaState] in a writer snapshot.
type savedKafka struct {
	Ceiling    int64           `json:"ceiling"`
	GapsBelow  int64           `json:"gaps_below,omitempty"`
	Compaction Compaction      `json:"compaction,omitzero"`
	Producers  []savedProducer `json:"producers,omitempty"`
	// Aborted has producer id, first offset, marker offset and last stable offset. They follow those of Spill.
	Aborted [][4]int64 `json:"aborted,omitempty"`
	Spill   *spill     `json:"spill,omitempty"`

	aborted AbortedTxns // all of them, until spillAborted has divided them
	edits   int
}

type savedProducer struct {
	ID               int64 `json:"id"`
	Epoch            int16 `json:"epoch"`
	CoordinatorEpoch int32 `json:"coordinator_epoch"`
	Timestamp        int64 `json:"timestamp"`
	TxnFirst         int64 `json:"txn_first"`
	// Batches has last sequence, last offset, offset delta and largest timestamp, oldest first.
	Batches [][4]int64 `json:"batches,omitempty"`
}

// saveKafkaLocked forgets expired producers and trimmed transactions, and copies the rest.
func (t *Tablet) saveKafkaLocked() *savedKafka {
	k := t.kafka
	k.producers.Expire(t.maxTimestamp, t.o.WriterTTL.Milliseconds())
	k.forgetAborted(t.LogStart())
	saved := &savedKafka{Ceiling: k.ceiling, GapsBelow: k.gapsBelow, Compaction: k.compaction, aborted: k.aborted, edits: k.edits}
	for _, p := range k.producers.SnapshotEntries() {
		one := savedProducer{
			ID: p.ProducerID, Epoch: p.ProducerEpoch, CoordinatorEpoch: p.CoordinatorEpoch, Timestamp: p.Timestamp, TxnFirst: p.TxnFirstOffset,
		}
		for _, b := range k.producers.Producers[p.ProducerID].Window() {
			one.Batches = append(one.Batches, [4]int64{int64(b.LastSequence), b.LastOffset, int64(b.OffsetDelta), b.Timestamp})
		}
		saved.Producers = append(saved.Producers, one)
	}
	return saved
}

func (t *Tablet) loadKafka(ctx context.Context, saved *savedKafka) error {
	k := t.kafkaLocked()
	k.ceiling = saved.Ceiling
	k.gapsBelow = saved.GapsBelow
	k.compaction = saved.Compaction
	for _, p := range saved.Producers {
		e := &producer.Entry{Epoch: p.Epoch, CoordinatorEpoch: p.CoordinatorEpoch, LastTimestamp: p.Timestamp, TxnFirst: p.TxnFirst}
		for _, b := range p.Batches[max(0, len(p.Batches)-len(e.Batches)):] {
			e.Batches[e.Retained] = producer.Batch{LastSequence: int32(b[0]), LastOffset: b[1], OffsetDelta: int32(b[2]), Timestamp: b[3]}
			e.Retained++
		}
		k.producers.Producers[p.ID] = e
		if p.TxnFirst >= 0 {
			k.producers.Begin(producer.OpenTxn{First: p.TxnFirst, ProducerID: p.ID})
		}
	}
	if saved.Spill != nil {
		var err error
		if k.aborted, err = t.loadSpills(ctx, saved.Spill); err != nil {
			return err
		}
		t.spilled = saved.Spill
		t.spilled.leaderEpoch = -1
	}
	for _, txn := range saved.Aborted {
		k.aborted = append(k.aborted, index.AbortedTxn{ProducerID: txn[0], FirstOffset: txn[1], LastOffset: txn[2], LastStableOffset: txn[3]})
	}
	return nil
}
