package runner

import (
	"context"
	"errors"
)

// Log is a partition of __consumer_offsets as its shard needs it. The shard calls it from one goroutine.
type Log interface {
	// Replay calls visit for every record and transaction marker from the log start to the high watermark, in order, and
	// stops at its first error. An entry is valid until visit returns. It blocks on the disk, until ctx ends.
	Replay(ctx context.Context, visit func(Entry) error) error

	// Append appends one batch of records, all or none, with the given timestamp (ms since 1970). When it returns nil
	// they are in the log but neither durable nor visible: Pending reports that. It may wait for room, until ctx ends.
	// Errors are those of package coordinator for clients, joined with [ErrEnded] when the log accepts no more.
	Append(ctx context.Context, ms int64, records []KeyValue) (Pending, error)

	// Carry is Append of one record that is in the log already, and that may be larger than Append accepts by now. The error
	// is coordinator.ErrRecordTooLarge if the log cannot hold it.
	Carry(ctx context.Context, ms int64, record KeyValue) (Pending, error)

	// MaxBatchBytes is the largest batch that Append accepts, including headers.
	MaxBatchBytes() int

	// Empty reports whether there is nothing to replay.
	Empty() bool

	// End is the offset that the next record gets.
	End() int64

	// Trim deletes the records below an offset that is durable. When it returns they never come back.
	Trim(offset int64) error
}

// PartitionLog is a [Log] with leadership and transactions. It stands for one leader epoch of its partition.
type PartitionLog interface {
	Log

	// LeaderEpoch is the epoch in which the log was opened.
	LeaderEpoch() int32

	// Leading reports whether that epoch is still current. Afterwards appends fail with [ErrEnded]. It is safe for
	// concurrent use and does not block.
	Leading() bool

	// CheckLeader begins to check that no other node has taken the partition over, which Leading may not know yet. It does not
	// block. wait returns nil if none had done so before the call. wait is nil outside a cluster.
	CheckLeader() (wait func(context.Context) error)

	// AppendAtomic is Append without the limit of MaxBatchBytes. The batch belongs to t, unless that is nil.
	AppendAtomic(ctx context.Context, ms int64, records []KeyValue, t *Transaction) (Pending, error)

	// AppendMarker ends a transaction.
	AppendMarker(ctx context.Context, m EndMarker) (Pending, error)
}

// Transaction identifies the transaction that a batch belongs to.
type Transaction struct {
	ProducerID    int64
	ProducerEpoch int16
	Guard         uint64 // the log's verification guard, taken before the transaction coordinator was asked
}

// EndMarker is the decision on a transaction.
type EndMarker struct {
	ProducerID       int64
	ProducerEpoch    int16
	CoordinatorEpoch int32
	Commit           bool
	EpochBumped      bool // ProducerEpoch is above that of the transaction's records (transaction version 2)

	// OpenedBelow, if positive, refuses the marker if the producer has an open transaction that began at or above this offset.
	OpenedBelow int64
}

// ErrEnded says that a log accepts no more records: it was closed, deleted or given away, or its disk has failed. Its
// shard ends; a new one starts with the next request.
var ErrEnded = errors.New("the log has ended")

// Pending is a set of records that are in a log but perhaps not yet durable.
type Pending interface {
	// Done is closed when the records are durable and visible, or when that failed.
	Done() <-chan struct{}

	// Err returns the failure, or nil, once Done is closed.
	Err() error

	// Expedite says that a client is blocked until then, so the log may stop waiting for more records. It never blocks.
	Expedite()
}

// KeyValue is a record. A nil value is a tombstone.
type KeyValue struct{ Key, Value []byte }

// Entry is the content of a log at an offset: a record, or the end of a transaction.
type Entry struct {
	Offset     int64
	Key, Value []byte
	ProducerID int64 // of the transaction, or -1
	Marker     Marker
}

// Marker is the end of a transaction.
type Marker int8

// The kinds of an [Entry].
const (
	NoMarker     Marker = 0 // a record
	CommitMarker Marker = 1
	AbortMarker  Marker = 2
)
