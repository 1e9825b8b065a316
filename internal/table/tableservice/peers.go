package tableservice

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Peers reaches the table services of other nodes.
type Peers interface {
	// Peer returns a node whose calls first wait until it has applied the metadata log up to an index.
	Peer(node protocol.Node, appliedIndex uint64) (Peer, error)
}

// Peer serves the buckets that another node leads, without checking the caller's rights. It does not retry, and its
// errors are ones that [KindOf] knows.
type Peer interface {
	DescribeBucket(ctx context.Context, b protocol.Bucket) (protocol.BucketState, error)
	OffsetForTimestamp(ctx context.Context, b protocol.Bucket, ms int64) (int64, error)
	PrepareDrop(ctx context.Context, b protocol.Bucket) error
	// Action runs an action of package protocol and decodes its result.
	Action(ctx context.Context, name string, body, result any) error
	// Scan returns once the node has accepted the ticket. The scan ends with ctx.
	Scan(ctx context.Context, ticket protocol.Scan) (PeerScan, error)
	// Lookup fails with kvtablet.ErrResultTooLarge if the rows exceed maxBytes.
	Lookup(ctx context.Context, b protocol.Bucket, keys arrow.RecordBatch, maxBytes int) (arrow.RecordBatch, error)
	// OpenWriter starts a write to one bucket, which ends with ctx.
	OpenWriter(ctx context.Context, command protocol.Put, schema *arrow.Schema) (PeerWriter, error)
}

// PeerScan is a scan on another node.
type PeerScan interface {
	Schema() *arrow.Schema
	// Next returns io.EOF after the last batch.
	Next() (Batch, error)
}

// PeerWriter appends to a bucket on another node. One goroutine may send while another waits for acknowledgements.
type PeerWriter interface {
	// Send keeps no reference to the message, and reports a failure through Ack.
	Send(arrowbatch.Message)
	// SendWith is Send for a batch with metadata.
	SendWith(arrowbatch.Message, protocol.PutBatch)
	// Ack waits for the oldest batch that is not acknowledged yet.
	Ack() (protocol.Appended, error)
	// Finish ends a write whose batches are all acknowledged, and Close abandons one.
	Finish()
	Close()
}
