package flightserver

import (
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Topics shows Kafka topics as the read-only tables of the database "kafka". Errors are gRPC status errors or those of
// package tablet.
type Topics interface {
	// Names returns the topics in order.
	Names() []string
	// Schema returns the columns that every topic has, among them the int64 "offset".
	Schema() *arrow.Schema
	// Leaders returns the leader's node id for each partition, -1 for none, or false if there is no such topic.
	Leaders(topic string) ([]int32, bool)
	// Open returns a partition that this node leads. It needs no closing.
	Open(ctx context.Context, topic string, partition int32) (TopicLog, error)
}

// Log is what a bucket and a topic partition have in common.
type Log interface {
	// State returns the readable range. Reads stop at its HighWatermark.
	State() protocol.BucketState
	// OffsetForTimestamp returns the first offset at or after a time in ms, or the end of the readable range.
	OffsetForTimestamp(ctx context.Context, ms int64) (int64, error)
	// WaitPast returns the end of the readable range once it is above offset, or after the timeout.
	WaitPast(ctx context.Context, offset int64, timeout time.Duration) (int64, error)
}

// TopicLog is a topic partition.
type TopicLog interface {
	Log
	// Read returns about maxBytes of the records in [from, to), none outside it, and the offset at which to continue,
	// which is above from. The rows are nil if that part of the log has no visible records.
	Read(ctx context.Context, from, to int64, maxBytes int) (rows arrow.RecordBatch, next int64, err error)
}
