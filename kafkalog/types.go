package kafkalog

import (
	"github.com/tidemark-io/tidemark/internal/format/kafka/index"
	"github.com/tidemark-io/tidemark/internal/format/kafka/producer"
)

// ProducerSnapshotEntry is the entry of one producer in a producer state snapshot.
//
//	struct {
//		ProducerID       int64
//		ProducerEpoch    int16
//		LastSequence     int32 // of the last batch; -1 without one, and for one without sequences
//		LastOffset       int64 // of the last batch; -1 without one
//		OffsetDelta      int32 // last offset - first offset of that batch
//		Timestamp        int64 // of the last batch or marker, ms
//		CoordinatorEpoch int32 // of the last marker; -1 without one
//		TxnFirstOffset   int64 // of the open transaction; -1 without one
//	}
type ProducerSnapshotEntry = producer.ProducerSnapshotEntry

// ActiveProducer describes a producer for which the log holds state, as in Kafka's DescribeProducers.
//
//	struct {
//		ProducerID       int64
//		ProducerEpoch    int16
//		LastSequence     int32 // -1 if unknown
//		LastTimestamp    int64 // of the last batch or marker, ms; -1 if unknown
//		CoordinatorEpoch int32 // of the last marker; -1 if there was none
//		TxnStartOffset   int64 // of the open transaction; -1 without one
//	}
type ActiveProducer = producer.ActiveProducer

// RetainedBatch is a batch that the log remembers in order to recognise a retry.
//
//	struct {
//		FirstSequence int32 // -1 for a batch without sequences
//		LastSequence  int32
//		FirstOffset   int64
//		LastOffset    int64
//		Timestamp     int64 // ms
//	}
type RetainedBatch = producer.RetainedBatch

// RecoveredProducer is the state of a producer, with the batches remembered in addition to the last one, oldest first.
//
//	struct {
//		ProducerSnapshotEntry
//		Earlier []RetainedBatch
//	}
type RecoveredProducer = producer.RecoveredProducer

// Origin says who wrote an appended batch, and thereby what is checked: [Client], [Replication] or [Coordinator].
//
//	int8
type Origin = producer.Origin

const (
	// Client is a producer. Epoch and sequence must be valid, and a batch that is already stored is recognised.
	Client = producer.Client

	// Replication is the partition's leader, which has checked everything. Nothing is refused.
	Replication = producer.Replication

	// Coordinator is a group or transaction coordinator. The epoch must be valid; there are no sequences.
	Coordinator = producer.Coordinator
)

// AbortedTxn is an aborted transaction: readers of committed records skip those of its producer from the first offset
// up to the last, which is the offset of the marker. LastStableOffset is its value when the marker was written: no
// transaction aborted later began below it.
//
//	struct {
//		ProducerID       int64
//		FirstOffset      int64
//		LastOffset       int64
//		LastStableOffset int64
//	}
type AbortedTxn = index.AbortedTxn
