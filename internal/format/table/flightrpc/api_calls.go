package flightrpc

import "github.com/tidemark-io/tidemark/tableclient/protocol"

// The ops of descriptors and tickets.
const (
	OpAppend      = "append"       // DoPut to one bucket
	OpAppendTable = "append_table" // DoPut to a table
	OpRead        = "read"         // GetFlightInfo
	OpScan        = "scan"         // DoGet of a range
	OpTail        = "tail"         // DoExchange or DoGet without an end
	OpLookup      = "lookup"       // DoExchange of keys for rows
)

// The actions.
const (
	ActionInitWriter      = "init_writer"
	ActionListOffsets     = "list_offsets"
	ActionDescribeBucket  = "describe_bucket"
	ActionFindLeader      = "find_leader"
	ActionTrim            = "trim"
	ActionCountRows       = "count_rows"
	ActionCreateDatabase  = "create_database"
	ActionListDatabases   = "list_databases"
	ActionDropDatabase    = "drop_database"
	ActionCreateTable     = "create_table"
	ActionListTables      = "list_tables"
	ActionDescribeTable   = "describe_table"
	ActionAlterTable      = "alter_table"
	ActionAddColumns      = "add_columns"
	ActionDropTable       = "drop_table"
	ActionCreatePartition = "create_partition"
	ActionDropPartition   = "drop_partition"
	ActionPrepareDrop     = "prepare_drop" // between nodes, as a part of drop_partition
)

// Headers by which a client reads its own metadata changes on any node.
const (
	AppliedIndexHeader    = "tidemark-applied-index"
	MinAppliedIndexHeader = "tidemark-min-applied-index"
)

// AcceptCompressionHeader, with the value "zstd", asks that compressed batches stay compressed. Without it, those of a table that has no
// compression setting are never sent with zstd. Further such headers with the values "planes" and "packed" also ask for byte planes and
// packed columns as they are stored.
const AcceptCompressionHeader = "tidemark-accept-compression"

// LoopbackHeader, with the value "true", says that bytes cost the reader less than the server's time. Batches that are stored as
// byte planes are then sent uncompressed, unless their table has a compression or the reader accepts them.
const LoopbackHeader = "tidemark-loopback"

// Put is the command of a DoPut.
type Put struct {
	Op string `json:"op"`
	// Bucket goes with [OpAppend], Path with [OpAppendTable].
	Bucket *protocol.Bucket `json:"bucket,omitempty"`
	Path   []string         `json:"path,omitempty"`
	// SchemaID is the version that the columns match exactly. Without it they are matched to the newest by name.
	SchemaID *int16 `json:"schema_id,omitempty"`
	WriterID *int64 `json:"writer_id,omitempty"`
	// Delete removes the rows' keys from a primary-key table.
	Delete bool `json:"delete,omitempty"`
}

// PutBatch is the application metadata of a batch in a DoPut to one bucket.
type PutBatch struct {
	Sequence *int32 `json:"batch_sequence,omitempty"`
	// Changes has one change type per row.
	Changes []byte `json:"changes,omitempty"`
	// Omitted has a bitmap of [OmittedBytes] bytes per row, least significant bit first. For a primary-key table, a set bit
	// means that the row lacks that column of the batch, whose value is then ignored.
	Omitted []byte `json:"omitted,omitempty"`
	// Source is opaque. Nodes send it with the rows of an ingestion.
	Source string `json:"source,omitempty"`
	// UnchangedSince goes with Source. Rows whose keys another writer has changed from that changelog offset on are ignored.
	UnchangedSince *int64 `json:"unchanged_since,omitempty"`
	// IfUnchangedSince is for nodes. The whole batch is refused if one of its keys has changed from that changelog offset on.
	IfUnchangedSince *int64 `json:"if_unchanged_since,omitempty"`
	// Verbatim goes with Source or IfUnchangedSince. Rows replace those of their keys, whatever the table's merge rule.
	Verbatim bool `json:"verbatim,omitempty"`
	// Lock is for nodes. It names the statement that writes the batch, which then does not wait for that statement's lock.
	Lock string `json:"lock,omitempty"`
}

// OmittedBytes returns the size of one row's bitmap in PutBatch.Omitted.
func OmittedBytes(columns int) int { return (columns + 7) / 8 }

// Slice returns the metadata for the rows from one index up to another, of a batch of so many rows.
func (b PutBatch) Slice(from, to, rows int64) PutBatch {
	if b.Changes != nil {
		b.Changes = b.Changes[from:to]
	}
	if b.Omitted != nil {
		width := int64(len(b.Omitted)) / rows
		b.Omitted = b.Omitted[from*width : to*width]
	}
	return b
}

// Appended acknowledges a batch of [OpAppend]. LastOffset is below FirstOffset if nothing changed.
type Appended struct {
	FirstOffset int64 `json:"first_offset"`
	LastOffset  int64 `json:"last_offset"`
	Duplicated  bool  `json:"duplicated"`
	// Overlap is opaque. It answers a batch with a source that was not stored.
	Overlap string `json:"overlap,omitempty"`
	// Bucket is set if the batch's partition was dropped. It is where the rows went instead, and what the offsets refer to.
	Bucket *protocol.Bucket `json:"bucket,omitempty"`
}

// Routed acknowledges a batch that was written to a table. A bucket appears once for each batch of its log.
type Routed struct {
	Buckets []protocol.RoutedRows `json:"buckets"`
}

// Selection picks rows and columns of a bucket. The zero value is all of them.
type Selection struct {
	// Offset or Timestamp, in ms since 1970, is the start. To or ToTimestamp is the exclusive end.
	Offset      *int64   `json:"offset,omitempty"`
	Timestamp   *int64   `json:"timestamp,omitempty"`
	To          *int64   `json:"to,omitempty"`
	ToTimestamp *int64   `json:"to_timestamp,omitempty"`
	Columns     []string `json:"columns,omitempty"`
	Limit       *int64   `json:"limit,omitempty"`
	// Changes adds [protocol.ChangeColumn].
	Changes bool `json:"changes,omitempty"`
	// Filter keeps the rows for which a condition is true; see docs/tables/filters.md. Limit counts those rows.
	Filter string `json:"filter,omitempty"`
	// At reads a table as it was when its buckets ended at these offsets. A bucket without one counts as empty. In a ticket it goes
	// with Snapshot, and has only the ticket's bucket.
	At []protocol.BucketOffset `json:"at,omitempty"`
	// AtCommit is the table's [protocol.BucketState.LastCommit] at those offsets. With it, a read whose rows at At are gone or cost too
	// much gets newer ones instead of an error. No ticket has it. It needs metadata level 12.
	AtCommit *uint64 `json:"at_commit,omitempty"`
}

// HasRange reports whether a start or an end is set.
func (s Selection) HasRange() bool {
	return s.Offset != nil || s.Timestamp != nil || s.To != nil || s.ToTimestamp != nil
}

// Read is the command of a GetFlightInfo.
type Read struct {
	Op   string   `json:"op"`
	Path []string `json:"path"`
	Selection
	// StoredBatches makes the tickets return each stored batch by itself, with its commit time.
	StoredBatches bool `json:"stored_batches,omitempty"`
}

// The values of [Scan.KeyOrder].
const Ascending, Descending = "ascending", "descending"

// Scan is a ticket, or the command of a tail.
type Scan struct {
	Op     string          `json:"op"`
	Bucket protocol.Bucket `json:"bucket"`
	Selection
	// SchemaID is the version to convert rows to. Without it that is the newest, and a schema change ends a tail.
	SchemaID *int16 `json:"schema_id,omitempty"`
	// Snapshot reads the current rows of a primary-key table. A tail continues with the changes after them.
	Snapshot bool `json:"snapshot,omitempty"`
	// Planned keeps a statement that commits after GetFlightInfo out of the current rows.
	Planned *Planned `json:"planned,omitempty"`
	// KeyOrder is [Ascending] or [Descending] for a scan with Snapshot and Limit. The result then has the first Limit rows in that order
	// of the primary key. With At or Planned it may have others too, and any order.
	KeyOrder string `json:"key_order,omitempty"`
	// Deleted makes a scan with Snapshot read the versioned deletes that the table remembers instead. Only their primary key and
	// version have values.
	Deleted bool `json:"deleted,omitempty"`
	// MaxBytes ends a scan early. It defaults to 16 MiB for a scan with no end and no limit; -1 is no bound.
	MaxBytes int64 `json:"max_bytes,omitempty"`
	// A tail sends once MinBytes have arrived, and at least every MaxWaitMs.
	MaxWaitMs int32 `json:"max_wait_ms,omitempty"`
	MinBytes  int32 `json:"min_bytes,omitempty"`
	// Forward makes a node that does not lead the bucket relay the rows instead of redirecting.
	Forward bool `json:"forward,omitempty"`
	// Merge joins consecutive small batches. The result has the commit time of the last one.
	Merge bool `json:"merge,omitempty"`
	// Pinned makes a scan return all of [Offset, To) or fail.
	Pinned bool `json:"pinned,omitempty"`
	// Ranges makes a ticket of GetFlightInfo read several buckets of the table that Bucket names. It is opaque.
	Ranges []byte `json:"ranges,omitempty"`
	// Explain adds [protocol.Batch.Counted] to each batch.
	Explain bool `json:"explain,omitempty"`
	// Count makes a scan send no rows, only one batch with [protocol.Batch.Counted]. Its Columns default to none.
	Count bool `json:"count,omitempty"`
	// MarkSource sets [protocol.Batch.Source] and [protocol.Batch.SourceRanges]. It does not go with Merge.
	MarkSource bool `json:"mark_source,omitempty"`
	// MarkWriteTimes sets [protocol.Batch.WrittenMs]. It is for a rebuild of a table with a row TTL, and so needs metadata level 12.
	MarkWriteTimes bool `json:"mark_write_times,omitempty"`
	// WithDropped lets a node read the columns of a rebuild's old table that were dropped since. It needs metadata level 11.
	WithDropped bool `json:"with_dropped,omitempty"`
	// Removed lets a SQL worker or a node read the rows that have left a log, while they are stored for its views. It needs metadata level 12.
	Removed bool `json:"removed,omitempty"`
	// SkipRetractions leaves out the deletes that a rebuild has logged for keys without a row, so that every change is one of the rows.
	SkipRetractions bool `json:"skip_retractions,omitempty"`
}

// Lookup is the command of a lookup, in a table or in one bucket.
type Lookup struct {
	Op     string           `json:"op"`
	Path   []string         `json:"path,omitempty"`
	Bucket *protocol.Bucket `json:"bucket,omitempty"`
}

// ListTables is the body of list_tables. Without a database it lists all but [protocol.KafkaDatabase].
type ListTables struct {
	Database string `json:"database,omitempty"`
}

// Names is the result of list_tables and list_databases.
type Names struct {
	Names []string `json:"names"`
	// SourceDropped has those of the tables whose source a capture has found dropped. SQL does not show them.
	SourceDropped []string `json:"source_dropped,omitempty"`
	// Internal has those of the tables that the server has made for itself, such as the old table of a rebuild. SQL reads them by
	// name, but does not list them.
	Internal []string `json:"internal,omitempty"`
}

// AlterTable is the body of alter_table.
type AlterTable struct {
	protocol.Named
	protocol.Alteration
}

// AddColumns is the body of add_columns. Schema is the schema of the rows to be written.
type AddColumns struct {
	protocol.Named
	Schema protocol.Schema `json:"schema"`
}

// NamedPartition is the body of create_partition, which returns the partition's first [protocol.Bucket], and of drop_partition.
type NamedPartition struct {
	protocol.Named
	Key string `json:"key"`
}

// OnBucket is the body of describe_bucket and find_leader.
type OnBucket struct {
	Bucket protocol.Bucket `json:"bucket"`
}

// ListOffsets is the body of list_offsets.
type ListOffsets struct {
	OnBucket
	Spec OffsetSpec `json:"spec"`
}

// OffsetSpec says which offset to list.
type OffsetSpec struct {
	// Kind is "earliest", "latest" or "timestamp".
	Kind      string `json:"kind"`
	Timestamp *int64 `json:"timestamp,omitempty"`
}

// Offset is the result of list_offsets.
type Offset struct {
	Offset int64 `json:"offset"`
}

// Trim is the body of trim.
type Trim struct {
	OnBucket
	Offset int64 `json:"offset"`
}

// Writer is the result of init_writer.
type Writer struct {
	ID int64 `json:"writer_id"`
	// MayPack says that every node takes packed columns.
	MayPack bool `json:"may_pack,omitempty"`
}

// Planned is the HighWatermark and the LastCommit of a [protocol.BucketState].
type Planned struct {
	Offset     int64  `json:"offset"`
	LastCommit uint64 `json:"last_commit"`
	// IsPreferred keeps all later changes out of the rows, unless they are too many or cannot be undone. It needs metadata level 12.
	IsPreferred bool `json:"preferred,omitempty"`
}
