// Package debezium decides what becomes of the change events whose effect depends on the events before them. Package convert has
// decoded them to a batch of rows. The checks here compare that with the stored rows and with the recent events, and take out
// each event that would leave a wrong row:
//
//   - one that comes after a newer change of its key, from another partition or from a connector that has restarted;
//   - one with a placeholder for a value that the table lacks, or that a rejected event may have changed;
//   - the delete of a key that two rows share within a transaction, if it means the row that the table no longer has;
//   - one that would merge two rows of the source, because the table has another primary key.
//
// The package does no I/O of its own. It reads through [Rows] and [Log].
package debezium

import (
	"context"
	"hash/maphash"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Table is the table that a batch is for.
type Table struct {
	Name    string
	Options protocol.Options
	Rows    Rows
}

// Rows reads the stored rows of a table. A visited batch is valid only during the call.
type Rows interface {
	// Lookup visits the whole rows that agree with one of keys, which has the first columns of the primary key.
	Lookup(ctx context.Context, keys arrow.RecordBatch, visit func(arrow.RecordBatch)) error
	// Scan visits some columns of all rows.
	Scan(ctx context.Context, columns []string, visit func(arrow.RecordBatch)) error
	// StoredBefore returns the indexes of the records whose rows the table has already, as after a crash. It need only be right for
	// those for which matters is true.
	StoredBefore(ctx context.Context, records []convert.Record, b *convert.Batch, matters func(index int32) bool) (map[int32]bool, error)
}

// Run says which part of the errors table has a record.
type Run int

const (
	// CurrentRun is the one to which records are rejected now.
	CurrentRun Run = iota
	// FormerRun is from before the ingestion was started at another place.
	FormerRun
	// ReplayedRun is the one from which a replay takes its records.
	ReplayedRun
)

// Log reads the topic and the errors table of an ingestion.
type Log interface {
	// Rejected visits the records whose changes the table may lack. Those of a run are ordered by partition and offset.
	Rejected(ctx context.Context, visit func(*convert.Record, Run) error) error
	// Records visits those that the topic still has in a range of offsets.
	Records(ctx context.Context, partition int32, from, to int64, visit func([]convert.Record) (more bool, err error)) error
	// OffsetForTimestamp returns the first offset of a partition from a time in ms since 1970 on.
	OffsetForTimestamp(ctx context.Context, partition int32, timeMs int64) (int64, error)
	// NextOffset returns the offset below which the ingestion has dealt with a partition.
	NextOffset(partition int32) int64
	// KeyValues is [convert.Converter.KeyValues].
	KeyValues(ctx context.Context, record convert.Record) ([]byte, error)
}

// Checker checks the batches of one run of an ingestion in their order, and remembers their events. It is not safe for concurrent use.
type Checker struct {
	spec     protocol.IngestionSpec
	log      Log
	isReplay bool
	// isMerged means that a key's events can come from several partitions.
	isMerged bool

	seed   maphash.Seed
	recent recentKeys
	// rejections is nil until an event has a placeholder.
	rejections      *rejections
	shared          sharedByPartition
	repartitionedMs int64
}

// NewChecker returns a checker that has seen no event. isReplay means that the records come from the errors table.
func NewChecker(spec protocol.IngestionSpec, log Log, isReplay bool) *Checker {
	return &Checker{spec: spec, log: log, isReplay: isReplay, seed: maphash.MakeSeed(), shared: sharedByPartition{}}
}

// Resume takes what an earlier run has saved: the latest argument of [Checker.NoteRepartition], and by partition the transactions that
// [Checker.SharesKeysIn] has returned.
func (ch *Checker) Resume(repartitionedMs int64, sharing map[int32]string) {
	ch.repartitionedMs = repartitionedMs
	ch.recent.forgottenMs = repartitionedMs
	for partition, transaction := range sharing {
		ch.shared[partition] = &sharedKeys{transaction: transaction, keys: map[string]sharedKey{}, incomplete: true}
	}
}

// SharesKeysIn reports whether a partition's last committed event may lie within a transaction in which two rows still have one key.
func (ch *Checker) SharesKeysIn(partition int32) (transaction string, sharesKeys bool) {
	if current := ch.shared[partition]; current != nil && (current.incomplete || len(current.keys) > 0) {
		return current.transaction, true
	}
	return "", false
}

// ComparePartitions makes the checks expect a key's events in several partitions.
func (ch *Checker) ComparePartitions() { ch.isMerged = true }

// NoteRepartition takes the first timestamp, in ms since 1970, of a partition that the topic has gained.
func (ch *Checker) NoteRepartition(timeMs int64) { ch.repartitionedMs = timeMs }

// ForgetRejections must follow each write to the errors table of a record that no check has seen fail.
func (ch *Checker) ForgetRejections() { ch.rejections = nil }
