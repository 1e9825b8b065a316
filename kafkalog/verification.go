package kafkalog

import (
	"time"

	"github.com/tidemark-io/tidemark/batch"
)

// VerificationGuard ties the first append of a transaction to a check with its coordinator (KIP-890). A marker that is
// appended between the two voids the guard, so a late batch cannot open a transaction that nobody will end. Guards are
// kept in memory only.
type VerificationGuard uint64

// NoGuard never verifies.
const NoGuard VerificationGuard = 0

// MaybeStartTransactionVerification returns the guard for a transactional batch. The caller then asks the transaction
// coordinator, and appends with [AppendOptions.Verify] and the guard. It returns [NoGuard] when the producer has an open
// transaction at the batch's epoch, which needs no check. supportsEpochBump says that the producer uses transaction
// version 2. Guards that were not asked for during expiration are dropped.
//
// The error is of class [ErrInvalidProducerEpoch]. It waits for no I/O.
func (l *Log) MaybeStartTransactionVerification(h batch.Header, supportsEpochBump bool, now time.Time, expiration time.Duration,
) (VerificationGuard, error) {
	l.producers.Lock()
	defer l.producers.Unlock()
	guard, err := l.producers.state.StartVerification(&h, supportsEpochBump, now.UnixMilli(), expiration.Milliseconds())
	return VerificationGuard(guard), err
}

// CheckTransactionalAppend makes the check of [AppendOptions.Verify] without appending. Errors are of the classes
// [ErrInvalidTransactionState], [ErrInvalidProducerEpoch] and [ErrOutOfOrderSequence]. It waits for no I/O.
func (l *Log) CheckTransactionalAppend(h batch.Header, presented VerificationGuard) error {
	l.producers.Lock()
	defer l.producers.Unlock()
	return l.producers.state.CheckVerified(&h, uint64(presented))
}

// HasOngoingTransaction reports whether the producer has an open transaction at exactly this epoch. It waits for no I/O.
func (l *Log) HasOngoingTransaction(producerID int64, epoch int16) bool {
	l.producers.Lock()
	defer l.producers.Unlock()
	return l.producers.state.HasOngoing(producerID, epoch)
}

// PendingTransactionStart returns the first offset of the producer's open transaction. It waits for no I/O.
func (l *Log) PendingTransactionStart(producerID int64) (offset int64, open bool) {
	e, found := l.ProducerStateEntry(producerID)
	if !found {
		return -1, false
	}
	return e.TxnFirstOffset, e.TxnFirstOffset >= 0
}

// TransactionMarkerState returns what a marker of the producer is checked against; unknown epochs are -1. It waits for
// no I/O.
func (l *Log) TransactionMarkerState(producerID int64) (producerEpoch int16, coordinatorEpoch int32, open bool) {
	e, found := l.ProducerStateEntry(producerID)
	if !found {
		return -1, -1, false
	}
	return e.ProducerEpoch, e.CoordinatorEpoch, e.TxnFirstOffset >= 0
}

// ReleaseReplicatedTransactions forgets the completed transactions whose marker is below the high watermark, as
// [Log.LastStable] does. A writer calls it before each marker, to bound the memory of a log that nobody reads. It waits
// for no I/O.
func (l *Log) ReleaseReplicatedTransactions(highWatermark int64) { l.LastStable(highWatermark) }
