package kafkalog

import (
	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
	"github.com/tidemark-io/tidemark/vfs"
)

// Classes of errors. A caller that only needs to choose a response matches these with errors.Is; the types below
// carry the file, the position and the values, and are found with errors.As.
var (
	// ErrStorage is the class of everything that is wrong with the files: [*IOError], [*CorruptionError],
	// [*ChecksumError], [*UnsupportedVersionError] and [*SegmentNameError].
	ErrStorage = logerr.ErrStorage

	// ErrTryAgain comes with [ErrStorage] and means that the log is unchanged and still usable: something could not be
	// opened or written, for lack of a descriptor or of space, and the same call may succeed later. A failed fsync
	// never matches it.
	ErrTryAgain = logerr.ErrTryAgain

	// ErrOffsetOutOfRange is the class of reads of offsets that this log does not hold: [*OffsetTooLowError] and
	// [*OffsetBelowLocalStartError].
	ErrOffsetOutOfRange = logerr.ErrOffsetOutOfRange

	// ErrOffsetMismatch is the class of [*OffsetMismatchError].
	ErrOffsetMismatch = logerr.ErrOffsetMismatch

	// ErrInvalidArgument is the class of [*ArgumentError].
	ErrInvalidArgument = logerr.ErrInvalidArgument

	// ErrInvalidBatch is the class of [*BatchError]: a batch or a record in it does not encode or decode.
	ErrInvalidBatch = logerr.ErrInvalidBatch

	// ErrFenced is returned by every append after Fence. Reads continue.
	ErrFenced = logerr.ErrFenced

	// ErrLocked comes with [ErrStorage] and means that the log is open already, in this process or in another. It is [vfs.ErrLocked].
	ErrLocked = vfs.ErrLocked

	// ErrClosed is returned by a log, or an Env, that has been closed.
	ErrClosed = logerr.ErrClosed

	// ErrOutOfOrderSequence is the class of [*OutOfOrderSequenceError].
	ErrOutOfOrderSequence = logerr.ErrOutOfOrderSequence

	// ErrInvalidProducerEpoch is the class of [*ProducerEpochError].
	ErrInvalidProducerEpoch = logerr.ErrInvalidProducerEpoch

	// ErrInvalidTransactionState is the class of [*TransactionStateError].
	ErrInvalidTransactionState = logerr.ErrInvalidTransactionState

	// ErrCoordinatorFenced is the class of [*CoordinatorEpochError].
	ErrCoordinatorFenced = logerr.ErrCoordinatorFenced
)

// IOError is a file operation that failed, or an earlier failure because of which the log refuses to work until it is
// reopened. It is of class [ErrStorage] and unwraps to the cause.
//
//	struct {
//		Op   string // what was being done, e.g. "write" or "flush rolled segment"
//		Path string
//		Err  error
//	}
type IOError = logerr.IOError

// ReadError is a read of a log's file that the device failed. It is of class [ErrStorage] and unwraps to the cause.
//
//	struct {
//		Path     string
//		Position int64 // in the file, of the first byte that was not read
//		Err      error
//	}
type ReadError = logerr.ReadError

// CorruptionError is a file whose content cannot be what this library, or Kafka, wrote. It is of class [ErrStorage].
//
//	struct {
//		Path     string
//		Position int64  // of the first bad byte in the file; in a text file, of its line
//		Want     string // what was expected there; empty when Reason says it all
//		Got      string // what was found there
//		Reason   string
//	}
type CorruptionError = logerr.CorruptionError

// ChecksumError is a stored batch whose bytes do not match the checksum in its header, found outside the tail
// that recovery may cut. It is of class [ErrStorage].
//
//	struct {
//		Path     string
//		Position int64  // of the batch in the file
//		Want     uint32 // CRC-32C in the header
//		Got      uint32 // CRC-32C of the bytes
//	}
type ChecksumError = logerr.ChecksumError

// UnsupportedVersionError is a versioned file whose version is not the one that this package reads and writes. It
// is of class [ErrStorage].
//
//	struct {
//		Artifact  string // what the file is, e.g. "producer snapshot"
//		Path      string
//		Position  int64 // of the version in the file
//		Found     int64
//		Supported int64
//	}
type UnsupportedVersionError = logerr.UnsupportedVersionError

// SegmentNameError is a `.log` file whose name is not an offset of 20 digits. It is of class [ErrStorage].
//
//	struct {
//		Name string
//	}
type SegmentNameError = logerr.SegmentNameError

// BatchError is a batch, or a record in it, that does not encode or decode. It is of class [ErrInvalidBatch] and
// unwraps to the cause, which package batch describes: a wrong control record is one of its errors, and so is a record
// above the limit for decompression.
//
//	struct {
//		Offset int64 // base offset of the batch, -1 when it has none yet
//		Err    error
//	}
type BatchError = logerr.BatchError

// IndexFullError is an entry for an index that is full. A log rolls its segment before that happens, so callers
// never see it. It is of class [ErrStorage].
//
//	struct {
//		Path    string
//		Entries int
//	}
type IndexFullError = logerr.IndexFullError

// OffsetTooLowError is a read below the log start. It is of class [ErrOffsetOutOfRange].
//
//	struct {
//		Requested int64
//		LogStart  int64
//	}
type OffsetTooLowError = logerr.OffsetTooLowError

// OffsetBelowLocalStartError is a read at or above the log start of an offset that only the remote tier holds. It is of
// class [ErrOffsetOutOfRange].
//
//	struct {
//		Requested  int64
//		LocalStart int64
//	}
type OffsetBelowLocalStartError = logerr.OffsetBelowLocalStartError

// OffsetMismatchError is an append at a given offset that is below the log end. Nothing was written. It is of class
// [ErrOffsetMismatch].
//
//	struct {
//		Expected int64 // the lowest offset that would have been accepted
//		Actual   int64
//	}
type OffsetMismatchError = logerr.OffsetMismatchError

// ArgumentError is an argument that is invalid in every state of the log. It is of class [ErrInvalidArgument].
//
//	struct {
//		Argument string
//		Value    int64
//		Reason   string
//	}
type ArgumentError = logerr.ArgumentError

// OutOfOrderSequenceError is a client's batch that does not follow its producer's last one. Nothing was written. It is
// of class [ErrOutOfOrderSequence].
//
//	struct {
//		ProducerID    int64
//		ProducerEpoch int16 // of the refused batch
//		FirstSequence int32 // of the refused batch
//		CurrentEpoch  int16 // the producer's last one on this log
//		LastSequence  int32 // the producer's last one at CurrentEpoch, -1 if none is known
//	}
type OutOfOrderSequenceError = logerr.OutOfOrderSequenceError

// ProducerEpochError is a batch or marker of a producer whose epoch has been superseded by a newer one. Nothing was
// written. It is of class [ErrInvalidProducerEpoch].
//
//	struct {
//		ProducerID    int64
//		ProducerEpoch int16 // of the refused batch
//		CurrentEpoch  int16 // the producer's last one on this log
//	}
type ProducerEpochError = logerr.ProducerEpochError

// TransactionStateError is a batch without a transaction from a producer that has one open. Nothing was written. It is
// of class [ErrInvalidTransactionState].
//
//	struct {
//		ProducerID  int64
//		FirstOffset int64 // of the open transaction
//	}
type TransactionStateError = logerr.TransactionStateError

// CoordinatorEpochError is a marker from a transaction coordinator that has been superseded by another. Nothing was
// written. It is of class [ErrCoordinatorFenced].
//
//	struct {
//		ProducerID       int64
//		CoordinatorEpoch int32 // of the refused marker
//		CurrentEpoch     int32 // the last one seen for this producer
//	}
type CoordinatorEpochError = logerr.CoordinatorEpochError
