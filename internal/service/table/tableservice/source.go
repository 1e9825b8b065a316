package tableservice

import (
	"context"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Topics shows Kafka topics as the read-only tables of the database "kafka". Errors are ones that [KindOf] knows.
type Topics interface {
	// Names returns the topics in order.
	Names() []string
	// Describe returns the columns of a topic, and the name under which its buckets keep them. Here and below, a topic's
	// name may have a view; see [CutView].
	Describe(ctx context.Context, topic string) (name string, columns *arrow.Schema, err error)
	// ID returns the id of a topic as Kafka prints it, or "" if there is no such topic.
	ID(topic string) string
	// Leaders returns the leader's node id for each partition, -1 for none, or false if there is no such topic.
	Leaders(topic string) ([]int32, bool)
	// Leader is one element of Leaders, or false if there is no such partition. Its cost does not grow with the topic.
	Leader(topic string, partition int32) (int32, bool)
	// Open returns a partition that this node leads. It needs no closing.
	Open(ctx context.Context, topic string, partition int32) (Source, error)
}

// CutView splits TOPIC@VIEW, which names a topic with decoded columns. It has the rights of the topic.
func CutView(name string) (topic, view string, found bool) { return strings.Cut(name, "@") }

// Source is a log that can be read as rows: a bucket of a log table, a changelog or a topic partition.
type Source interface {
	// State returns the readable range. Reads stop at its HighWatermark.
	State() protocol.BucketState
	// OffsetForTimestamp returns the first offset at or after a time in ms, or the end of the readable range.
	OffsetForTimestamp(ctx context.Context, ms int64) (int64, error)
	// WaitPast returns the end of the readable range once it is above offset, or after the timeout.
	WaitPast(ctx context.Context, offset int64, timeout time.Duration) (int64, error)
	// Read returns the next rows of a range that is not empty and lies below the high watermark.
	Read(ctx context.Context, r ReadRequest) (ReadResult, error)
}

// Counter is a [Source] whose offsets have gaps, and which can count rows without reading them.
type Counter interface {
	// Count returns the number of rows in [from, next), a first part of a range that Read would take. The part is empty if only
	// Read can tell.
	Count(ctx context.Context, from, to int64) (rows, next int64, err error)
}

// Transactional is a [Source] whose readable range an open transaction can hold back.
type Transactional interface {
	// HeldEnd returns the end of the acknowledged records if a transaction is open, and otherwise 0.
	HeldEnd() int64
}

// Appendable is a [Source] that can acknowledge records before they are readable.
type Appendable interface {
	// LogEnd returns the offset after the last record that was appended.
	LogEnd() int64
}

// ReadRequest asks for at most MaxRows rows and about MaxBytes of the offsets in [From, To).
type ReadRequest struct {
	From, To, MaxRows int64
	MaxBytes          int
	// Columns are those that the reader needs, which may be none. A source may return more.
	Columns arrowcast.Version
	// Filter, if not nil, lets a source skip ranges in which no row matches. The reader filters the rows.
	Filter *filter.Predicate
	// Counters is not nil. A source adds what it skips, and the bytes that it reads other than as stored batches.
	Counters *protocol.ScanCounters
	// Merge allows decoded rows of several commits in one result.
	Merge bool
	// Count says that the reader needs only the number of matching rows, and allows [ReadResult.Counted].
	Count bool
}

// ReadResult has the rows in [From, Next), as stored batches or decoded. It has neither if no record there is
// visible, or if the range was skipped.
type ReadResult struct {
	// Stored may begin before From and end after Next.
	Stored []arrowbatch.Batch
	// Rows of a table have the consecutive offsets that end before Next, unless Offsets is set.
	Rows arrow.RecordBatch
	// Offsets has the offset of each of the Rows if the source has used the filter to skip rows between them.
	Offsets []int64
	// Counted is the number of matching rows that the source has counted instead of returning them.
	Counted int64
	// Version has the field ids of Rows. If nil, they are the columns' positions.
	Version *arrowcast.Version
	// Changes has the change type of each of the Rows of a changelog.
	Changes []byte
	// CommitTimestamp, if known, is the commit time of the last of the Rows, in ms since 1970.
	CommitTimestamp *int64
	// GapMs has the same meaning as in [protocol.Batch].
	GapMs int64
	Next  int64
}
