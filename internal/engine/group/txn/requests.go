package txn

import (
	"errors"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
)

// Errors that requests are answered with, besides those of package coordinator for a shard that is not serving.
var (
	ErrInvalidID        = errors.New("the transactional id must have 1 to 32767 bytes")
	ErrInvalidTimeout   = errors.New("the transaction timeout must be positive and at most transaction.max.timeout.ms")
	ErrFenced           = errors.New("the producer was fenced by a newer one, or its transaction timed out")
	ErrProducerMapping  = errors.New("the producer id does not belong to the transactional id")
	ErrConcurrent       = errors.New("the previous transaction is still completing")
	ErrInvalidState     = errors.New("the transaction cannot be ended that way in its current state")
	ErrNotInTransaction = errors.New("the partition was not added to the transaction")
	ErrNotFound         = errors.New("the transactional id was not found")
)

// Request is a request about one transactional id. It belongs to the shard once submitted, and gets an [*Answer].
type Request interface {
	TransactionalID() string
	Refuse(err error) coordinator.Answer
}

// ID is the transactional id of a request.
type ID string

// TransactionalID implements [Request].
func (id ID) TransactionalID() string { return string(id) }

// Refuse implements [Request].
func (ID) Refuse(err error) coordinator.Answer { return refusal(err) }

func refusal(err error) *Answer { return &Answer{Err: err, Producer: NoProducer} }

// Init starts a new incarnation of a producer. It fences the previous one and aborts its transaction.
type Init struct {
	ID
	TimeoutMs int32
	Current   Producer // of a producer that recovers from an error (KIP-360), else NoProducer
}

// Add adds partitions to the producer's transaction, and begins one if necessary.
type Add struct {
	ID
	Producer   Producer
	Partitions []Partition
	VerifyOnly bool // only report the partitions that are not in the transaction
}

// End commits or aborts the producer's transaction. It is answered when the decision is durable.
type End struct {
	ID
	Producer  Producer
	Commit    bool
	BumpEpoch bool // transaction version 2
}

// Describe asks for the state of a transactional id.
type Describe struct{ ID }

// List asks for the state of all transactional ids of a shard. Its ID is empty.
type List struct{ ID }

// MarkersWritten reports that all markers of a [Decision] are durable.
type MarkersWritten struct{ ID }

// Answer answers a [Request].
type Answer struct {
	Err      error
	Producer Producer           // Init, End: what the client continues with
	Missing  map[Partition]bool // Add with VerifyOnly
	States   []Record           // Describe, List; read-only
}

// Error is the failure of the request as a whole, or nil.
func (a *Answer) Error() error { return a.Err }

// PartitionError is the result of an [Add] for one of its partitions.
func (a *Answer) PartitionError(p Partition) error {
	if a.Missing[p] {
		return ErrNotInTransaction
	}
	return a.Err
}
