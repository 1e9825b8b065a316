package backend

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// Transactions is what the broker asks of the transaction coordinator. All methods are safe for concurrent use, and
// block at most until their context ends.
type Transactions interface {
	// Find returns the node that coordinates a transactional id, and creates the coordinator's topic if there is none.
	Find(ctx context.Context, id string) (node int32, err error)

	// Submit hands a request to this node's coordinator and does not wait. The answer is a *txn.Answer.
	Submit(req txn.Request) GroupCall

	// List returns the transactional ids that this node coordinates, sorted.
	List(ctx context.Context) ([]txn.Record, error)

	// Enlist sends a request to its coordinator, on whichever node, and waits for the answer.
	Enlist(ctx context.Context, req *txn.Add) *txn.Answer

	// OffsetsPartition returns the partition that holds the offsets of a group.
	OffsetsPartition(ctx context.Context, group string) (txn.Partition, error)

	// CommitOffsets enlists the group's partition as add says, and submits the commit as part of that transaction.
	CommitOffsets(ctx context.Context, add txn.Add, commit *coordinator.Commit) (GroupCall, error)

	// WriteMarkers appends a marker to partitions that this node leads, and returns a result for each once it is durable.
	WriteMarkers(ctx context.Context, m partition.Marker, partitions []txn.Partition) []error

	// DurableProducers returns the producers of a partition that this node leads. It shows a transaction that began below an offset
	// as ended only once its marker is durable.
	DurableProducers(ctx context.Context, at txn.Partition, below int64) ([]partition.Producer, error)

	// ListShards is List for the partitions of the coordinator's topic whose byte in wanted is not 0. It fails if it cannot list one.
	ListShards(ctx context.Context, wanted []byte) ([]txn.Record, error)
}
