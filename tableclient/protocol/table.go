// Package protocol has the JSON documents that package tableclient takes and returns. docs/reference/flight-protocol.md describes
// the calls that carry them.
package protocol

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

// Databases that always exist.
const (
	// DefaultDatabase holds the tables whose name has no database part.
	DefaultDatabase = "default"
	// KafkaDatabase shows every Kafka topic as a read-only table.
	KafkaDatabase = "kafka"
)

// ChangeColumn is the string column that a changelog read adds after the table's columns: +I, -U, +U or -D.
const ChangeColumn = "_change"

// SplitName splits "database.table" at its first dot. A name without a dot is in [DefaultDatabase].
func SplitName(name string) (database, table string) {
	if database, table, ok := strings.Cut(name, "."); ok {
		return database, table
	}
	return DefaultDatabase, name
}

// FullName returns a table's name with its database.
func FullName(name string) string {
	database, table := SplitName(name)
	return database + "." + table
}

// Merge rules of primary-key tables.
const (
	MergeLast      = "last"      // the newest row replaces the stored one
	MergeFirst     = "first"     // the stored row stays
	MergeVersion   = "version"   // the row with the highest VersionColumn wins, the newer one in a tie
	MergeAggregate = "aggregate" // columns named in Aggregates are combined, the others replaced
)

// Unsorted, as the only entry of [Options.SortBy], keeps the lake of a primary-key table from being sorted by its key.
const Unsorted = "none"

// Options are a table's settings. The zero value is a log table with one bucket that keeps its rows forever.
type Options struct {
	// Buckets is the number of logs of the table, or of each of its partitions.
	Buckets int32 `json:"buckets,omitempty"`
	// BucketKey names the columns whose hash picks a row's bucket. Without it, batches go to the buckets in turn.
	BucketKey []string `json:"bucket_key,omitempty"`
	// PartitionBy names the columns whose values pick a row's partition. For a timestamp, write hour(COLUMN), day(COLUMN) or
	// month(COLUMN).
	PartitionBy []string `json:"partition_by,omitempty"`
	// RetentionMs and RetentionBytes bound the age and the size of each bucket's log. Zero or less is no bound. With a
	// primary key, that log is the changelog, and only RowTTLMs removes current rows.
	RetentionMs    int64 `json:"retention_ms,omitempty"`
	RetentionBytes int64 `json:"retention_bytes,omitempty"`
	// Compression is "none", "lz4" or "zstd". If empty, a batch is stored with the codec that it was sent with, and a
	// large one that was sent uncompressed is compressed by the server.
	Compression string `json:"compression,omitempty"`
	// BytePlanes makes the Go client write byte planes instead of packed columns, which take about the same space and less CPU.
	// It does not go with Compression.
	BytePlanes bool `json:"byte_planes,omitempty"`
	// AddColumns lets a write add the columns and struct fields that the table lacks, and give a type to those of type null.
	AddColumns bool `json:"add_columns,omitempty"`

	// Lake keeps the table as an Iceberg table too. New rows are committed to it every LakeFreshnessMs, by default 1 minute.
	Lake            bool  `json:"lake,omitempty"`
	LakeFreshnessMs int64 `json:"lake_freshness_ms,omitempty"`
	// LogRetentionMs, by default 1 day, is the age at which a log table's rows leave the log if the lake has them. They are
	// then read from the lake.
	LogRetentionMs int64 `json:"log_retention_ms,omitempty"`
	// LakeHistoryMs is how far back engines can read the table as of any hour. Deleted rows stay in the store for that long.
	LakeHistoryMs int64 `json:"lake_history_ms,omitempty"`
	// LakeStaleReads gives engines the last commit. Otherwise loading the table from the catalog first commits new rows.
	LakeStaleReads bool `json:"lake_stale_reads,omitempty"`
	// LakePortableTypes gives engines a time as microseconds, which Spark needs, and a map's list or map key in a struct, which
	// ClickHouse needs. It cannot be switched off.
	LakePortableTypes bool `json:"lake_portable_types,omitempty"`
	// SortBy names the columns by which each file of the lake is sorted, ascending and with nulls first. The default is PrimaryKey.
	SortBy []string `json:"sort_by,omitempty"`
	// BloomFilter names the columns that have Bloom filters in the files of the lake.
	BloomFilter []string `json:"bloom_filter,omitempty"`

	// PrimaryKey makes the table keep one row per key. It includes BucketKey and PartitionBy.
	PrimaryKey []string `json:"primary_key,omitempty"`
	// Merge is the merge rule. If empty, it follows from VersionColumn and Aggregates, or is [MergeLast].
	Merge         string `json:"merge,omitempty"`
	VersionColumn string `json:"version_column,omitempty"`
	// VersionedDeletes makes a delete compete by VersionColumn as a row does. Its version is remembered for DeleteRetentionMs, by
	// default 7 days, so that a late row that is not newer stays deleted.
	VersionedDeletes  bool  `json:"versioned_deletes,omitempty"`
	DeleteRetentionMs int64 `json:"delete_retention_ms,omitempty"`
	// Aggregates maps column names to "sum", "min" or "max".
	Aggregates map[string]string `json:"aggregates,omitempty"`

	// RowTTLMs, unless 0, is the age at which the server deletes a row of a primary-key table. It is at least a second. The age counts
	// from the row's last write, or from its time in RowTTLColumn, a timestamp or date. A row with null there stays.
	RowTTLMs     int64  `json:"row_ttl_ms,omitempty"`
	RowTTLColumn string `json:"row_ttl_column,omitempty"`
}

// EffectiveRetentionMs is RetentionMs, or its default for a table whose rows expire. The changelog repeats the values of those rows, so
// it then keeps changes for RowTTLMs, but at least for an hour, which leaves its consumers time to restart.
func (o Options) EffectiveRetentionMs() int64 {
	if o.RetentionMs > 0 || o.RowTTLMs <= 0 {
		return o.RetentionMs
	}
	return max(o.RowTTLMs, time.Hour.Milliseconds())
}

// Schema is an Arrow schema. In JSON it is the base64 of its IPC message.
type Schema struct{ *arrow.Schema }

// MarshalJSON implements [json.Marshaler].
func (s Schema) MarshalJSON() ([]byte, error) {
	if s.Schema == nil {
		return []byte("null"), nil
	}
	return json.Marshal(arrowbatch.EncodeSchema(s.Schema))
}

// UnmarshalJSON implements [json.Unmarshaler].
func (s *Schema) UnmarshalJSON(text []byte) (err error) {
	var message []byte
	if err := json.Unmarshal(text, &message); err != nil || message == nil {
		return err
	}
	s.Schema, err = arrowbatch.DecodeSchema(message)
	return err
}

// Table describes a table or a topic.
type Table struct {
	// Name is "database.table".
	Name string `json:"name"`
	// ID is never reused. It is 0 for a topic.
	ID        uint64  `json:"id"`
	CreatedMs int64   `json:"created_ms,omitempty"`
	Options   Options `json:"options"`
	// TopicID tells a topic from an earlier one of the same name. It is Kafka's topic id, in URL-safe base64.
	TopicID string `json:"topic_id,omitempty"`
	// Schemas holds every version of the schema, indexed by schema id.
	Schemas []Schema `json:"schemas"`
	// Buckets is ordered by partition and bucket number.
	Buckets []Placement `json:"buckets"`
	// Lineage is the same for all tables that rebuilds have put in each other's place. Generation numbers those from 1.
	// Both are 0 for a topic, and from a server before release 0.12.0.
	Lineage    uint64 `json:"lineage,omitempty"`
	Generation int64  `json:"generation,omitempty"`
	// Predecessors are tables that rebuilds have replaced under this name, the oldest first. They include the last 16, those that still
	// exist, and those whose columns were renamed.
	Predecessors []Predecessor `json:"predecessors,omitempty"`
}

// Schema returns the newest version of the schema.
func (t *Table) Schema() *arrow.Schema { return t.Schemas[len(t.Schemas)-1].Schema }

// Bucket identifies one log: a bucket of a table, or a partition of a topic.
type Bucket struct {
	Table uint64 `json:"table,omitempty"`
	// Partition is nil in a table without partitions.
	Partition *int64 `json:"partition"`
	Bucket    int32  `json:"bucket"`
	// Topic replaces Table for a Kafka topic, whose partition number is then in Bucket.
	Topic string `json:"topic,omitempty"`
}

// String returns a text that is unique to the bucket.
func (b Bucket) String() string {
	switch {
	case b.Topic != "":
		return fmt.Sprintf("%s-%d", b.Topic, b.Bucket)
	case b.Partition == nil:
		return fmt.Sprintf("%d/-/%d", b.Table, b.Bucket)
	}
	return fmt.Sprintf("%d/%d/%d", b.Table, *b.Partition, b.Bucket)
}

// Placement is a bucket and its leader.
type Placement struct {
	Bucket Bucket `json:"bucket"`
	// PartitionKey is "column=value", joined by slashes; empty in a table without partitions.
	PartitionKey string `json:"partition_key,omitempty"`
	Leader       Node   `json:"leader"`
}

// Node is a server.
type Node struct {
	// ID is -1 if there is no such node.
	ID int32 `json:"node_id"`
	// Address is the HOST:PORT of its Flight listener; empty for the server that answers.
	Address string `json:"address,omitempty"`
}

// BucketState is the result of the describe_bucket and trim actions.
type BucketState struct {
	LogStart      int64 `json:"log_start"`
	HighWatermark int64 `json:"high_watermark"`
	LeaderEpoch   int32 `json:"leader_epoch"`
	// Bytes estimates the size of the retained log.
	Bytes int64 `json:"bytes"`
	// LiveBytes adds the snapshot of a primary-key bucket, and StoredBytes also the trimmed rows that compaction has yet to
	// remove from the object store. Both are 0 for a partition of a topic.
	LiveBytes   int64 `json:"live_bytes,omitempty"`
	StoredBytes int64 `json:"stored_bytes,omitempty"`
	// TrimmedMs is a time in ms since 1970 after which the changelog of a primary-key bucket has every change. It is 0 if
	// nothing is trimmed, and for other buckets.
	TrimmedMs int64 `json:"trimmed_ms,omitempty"`
	// The offsets in [ClientFrom, ClientTo) are the latest consecutive changes of a primary-key bucket that clients wrote, rather than
	// an ingestion, capture, view or rebuild. Both are 0 if none are known, and for other buckets.
	ClientFrom int64 `json:"client_from,omitempty"`
	ClientTo   int64 `json:"client_to,omitempty"`
	// Unapplied is how many of the changes below HighWatermark the current rows of a primary-key bucket do not show yet. Those are
	// not acknowledged. It is 0 for other buckets.
	Unapplied int64 `json:"unapplied,omitempty"`
	// LastCommit changes before the table gets the first row of a SQL statement that has several batches.
	LastCommit uint64 `json:"last_commit,omitempty"`
}

// Alteration changes a table. Its column changes make one schema version, in the order drop, rename, widen, add.
// Drop, Rename and Widen also take the path of a struct's field, such as "address.city".
type Alteration struct {
	Drop []string `json:"drop,omitempty"`
	// Rename maps old names to new ones.
	Rename map[string]string `json:"rename,omitempty"`
	// Widen has existing columns with their new types, in which a struct may have more fields. A column that keeps its type
	// takes the given nullability instead.
	Widen Schema `json:"widen,omitzero"`
	// Add has new columns, which are nullable.
	Add Schema `json:"add,omitzero"`
	// Buckets raises the number of buckets of a table that has no bucket key.
	Buckets        int32   `json:"buckets,omitempty"`
	RetentionMs    *int64  `json:"retention_ms,omitempty"`
	RetentionBytes *int64  `json:"retention_bytes,omitempty"`
	Compression    *string `json:"compression,omitempty"`
	BytePlanes     *bool   `json:"byte_planes,omitempty"`
	AddColumns     *bool   `json:"add_columns,omitempty"`

	// A RowTTLMs of 0 keeps rows for ever, and an empty RowTTLColumn makes them age from their last write.
	RowTTLMs     *int64  `json:"row_ttl_ms,omitempty"`
	RowTTLColumn *string `json:"row_ttl_column,omitempty"`

	Lake            *bool  `json:"lake,omitempty"`
	LakeFreshnessMs *int64 `json:"lake_freshness_ms,omitempty"`
	LogRetentionMs  *int64 `json:"log_retention_ms,omitempty"`
	LakeHistoryMs   *int64 `json:"lake_history_ms,omitempty"`
	LakeStaleReads  *bool  `json:"lake_stale_reads,omitempty"`

	LakePortableTypes *bool `json:"lake_portable_types,omitempty"`

	// SortBy and BloomFilter replace the table's unless they are nil. An empty list restores the default.
	SortBy      []string `json:"sort_by,omitzero"`
	BloomFilter []string `json:"bloom_filter,omitzero"`
}

// ChangesOptions reports whether the alteration sets an option other than the number of buckets.
func (a Alteration) ChangesOptions() bool {
	return a.RetentionMs != nil || a.RetentionBytes != nil || a.Compression != nil || a.BytePlanes != nil || a.AddColumns != nil ||
		a.Lake != nil || a.LakeFreshnessMs != nil || a.LogRetentionMs != nil || a.LakeHistoryMs != nil || a.LakeStaleReads != nil ||
		a.LakePortableTypes != nil || a.SortBy != nil || a.BloomFilter != nil || a.ChangesRowTTL()
}

// ChangesRowTTL reports whether the alteration sets RowTTLMs or RowTTLColumn.
func (a Alteration) ChangesRowTTL() bool { return a.RowTTLMs != nil || a.RowTTLColumn != nil }
