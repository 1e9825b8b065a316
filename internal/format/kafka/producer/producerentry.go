package producer

import (
	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
)

// ProducerSnapshotEntry is the entry of one producer in a producer state snapshot.
type ProducerSnapshotEntry struct {
	ProducerID       int64
	ProducerEpoch    int16
	LastSequence     int32 // of the last batch; -1 without one, and for one without sequences
	LastOffset       int64 // of the last batch; -1 without one
	OffsetDelta      int32 // last offset - first offset of that batch
	Timestamp        int64 // of the last batch or marker, ms
	CoordinatorEpoch int32 // of the last marker; -1 without one
	TxnFirstOffset   int64 // of the open transaction; -1 without one
}

// ActiveProducer describes a producer for which the log holds state, as in Kafka's DescribeProducers.
type ActiveProducer struct {
	ProducerID       int64
	ProducerEpoch    int16
	LastSequence     int32 // -1 if unknown
	LastTimestamp    int64 // of the last batch or marker, ms; -1 if unknown
	CoordinatorEpoch int32 // of the last marker; -1 if there was none
	TxnStartOffset   int64 // of the open transaction; -1 without one
}

// RetainedBatch is a batch that the log remembers in order to recognise a retry.
type RetainedBatch struct {
	FirstSequence int32 // -1 for a batch without sequences
	LastSequence  int32
	FirstOffset   int64
	LastOffset    int64
	Timestamp     int64 // ms
}

// RecoveredProducer is the state of a producer, with the batches remembered in addition to the last one, oldest first.
type RecoveredProducer struct {
	ProducerSnapshotEntry
	Earlier []RetainedBatch
}

// MaxRetainedBatches is how many batches of a producer are remembered: as many as a client may have in flight.
const MaxRetainedBatches = 5

// Batch is [RetainedBatch] as the state holds it.
type Batch struct {
	LastSequence int32
	OffsetDelta  int32
	LastOffset   int64
	Timestamp    int64
}

// retained returns what is remembered of a batch.
func retained(h *batch.Header) Batch {
	return Batch{
		LastSequence: h.LastSequence(), OffsetDelta: h.LastOffsetDelta,
		LastOffset: h.LastOffset(), Timestamp: h.MaxTimestamp,
	}
}

// FirstOffset returns the batch's base offset.
func (b Batch) FirstOffset() int64 { return b.LastOffset - int64(b.OffsetDelta) }

func (b Batch) firstSequence() int32 {
	if b.LastSequence < 0 {
		return -1
	}
	return batch.DecrementSequence(b.LastSequence, b.OffsetDelta)
}

func (b Batch) export() RetainedBatch {
	return RetainedBatch{
		FirstSequence: b.firstSequence(), LastSequence: b.LastSequence,
		FirstOffset: b.FirstOffset(), LastOffset: b.LastOffset, Timestamp: b.Timestamp,
	}
}

// Entry is the state of one producer.
type Entry struct {
	Epoch            int16
	Retained         int8  // how many batches
	CoordinatorEpoch int32 // -1 none
	LastTimestamp    int64 // ms
	TxnFirst         int64 // first offset of the open transaction, -1 none
	Batches          [MaxRetainedBatches]Batch
}

func newProducerEntry() *Entry {
	return &Entry{Epoch: -1, CoordinatorEpoch: -1, LastTimestamp: -1, TxnFirst: -1}
}

// Window returns the remembered batches, oldest first.
func (e *Entry) Window() []Batch { return e.Batches[:e.Retained] }

// newest returns the last remembered batch, or one that says nothing.
func (e *Entry) newest() Batch {
	if e.Retained == 0 {
		return Batch{LastSequence: -1, LastOffset: -1}
	}
	return e.Batches[e.Retained-1]
}

// enter moves the producer to an epoch. The batches of another epoch are forgotten.
func (e *Entry) enter(epoch int16) {
	if e.Epoch != epoch {
		e.Epoch = epoch
		e.Retained = 0
	}
}

// remember adds the newest batch of the producer's epoch. A batch whose sequence does not follow was accepted only
// because the log had forgotten the producer, through expiry or a truncation: the producer started over, and its earlier
// batches are not first copies of what it sends from now on. So a log that reads its records again remembers what it did
// when they were appended, or less.
func (e *Entry) remember(b Batch) {
	if e.Retained > 0 && b.LastSequence >= 0 && !batch.SequenceFollows(e.newest().LastSequence, b.firstSequence()) {
		e.Retained = 0
	}
	if e.Retained == MaxRetainedBatches {
		copy(e.Batches[:], e.Batches[1:])
		e.Retained--
	}
	e.Batches[e.Retained] = b
	e.Retained++
}

// find returns the remembered batch that has the epoch and exactly the sequences of h. For a transactional batch only those
// of the open transaction count: after an abort librdkafka may give new records the sequence of an unanswered batch, and
// acknowledging them as a duplicate would lose them.
func (e *Entry) find(h *batch.Header) (Batch, bool) {
	if h.ProducerEpoch != e.Epoch || h.BaseSequence < 0 {
		return Batch{}, false
	}
	last := h.LastSequence()
	for _, b := range e.Window() {
		if h.IsTransactional() && (e.TxnFirst < 0 || b.FirstOffset() < e.TxnFirst) {
			continue
		}
		if b.LastSequence == last && b.firstSequence() == h.BaseSequence {
			return b, true
		}
	}
	return Batch{}, false
}

// continuedBy reports whether the sequence of h is the producer's next one. A new epoch begins with 0.
func (e *Entry) continuedBy(h *batch.Header) bool {
	if e.Epoch < 0 {
		return true
	}
	if h.ProducerEpoch != e.Epoch {
		return h.BaseSequence == 0
	}
	return batch.SequenceFollows(e.newest().LastSequence, h.BaseSequence)
}

// admits refuses a batch without a transaction while the producer has one open.
func (e *Entry) admits(h *batch.Header) error {
	if e.TxnFirst >= 0 && !h.IsTransactional() {
		return &logerr.TransactionStateError{ProducerID: h.ProducerID, FirstOffset: e.TxnFirst}
	}
	return nil
}

func (e *Entry) snapshot(id int64) ProducerSnapshotEntry {
	newest := e.newest()
	return ProducerSnapshotEntry{
		ProducerID: id, ProducerEpoch: e.Epoch, LastSequence: newest.LastSequence, LastOffset: newest.LastOffset,
		OffsetDelta: newest.OffsetDelta, Timestamp: e.LastTimestamp, CoordinatorEpoch: e.CoordinatorEpoch,
		TxnFirstOffset: e.TxnFirst,
	}
}
