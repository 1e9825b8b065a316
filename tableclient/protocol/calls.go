package protocol

// MaxMessageBytes is the size of the largest Flight message.
const MaxMessageBytes = 256 << 20

// RoutedRows says at which offsets of a bucket some rows were stored.
type RoutedRows struct {
	Bucket      Bucket `json:"bucket"`
	Rows        int64  `json:"rows"`
	FirstOffset int64  `json:"first_offset"`
	LastOffset  int64  `json:"last_offset"`
}

// Batch is the application metadata of a batch that was read. A read resumes at LastOffset + 1. With a filter, the batch has
// only some of the rows between its offsets.
type Batch struct {
	BaseOffset int64 `json:"base_offset"`
	LastOffset int64 `json:"last_offset"`
	// CommitTimestamp is in ms since 1970; -1 for an empty batch, current rows and topics.
	CommitTimestamp int64  `json:"commit_timestamp"`
	SchemaID        int16  `json:"schema_id"`
	Changes         []byte `json:"changes,omitempty"`
	HighWatermark   int64  `json:"high_watermark"`
	// Snapshot marks current rows, which reflect the changelog below BaseOffset.
	Snapshot bool `json:"snapshot,omitempty"`
	// Bucket is set if the ticket reads several.
	Bucket *Bucket `json:"bucket,omitempty"`
	// Counted is the work since the batch before, if the ticket asks for it.
	Counted *Counted `json:"counted,omitempty"`
	// Source is the id under which an ingestion wrote these rows of the log, if one did and the ticket asks for it.
	Source uint64 `json:"source,omitempty"`
	// SourceRanges has the records that the whole stored batch was made of.
	SourceRanges []SourceRange `json:"source_ranges,omitempty"`
	// DeletedMs has the time of each row's delete in ms since 1970, for Scan.Deleted.
	DeletedMs []int64 `json:"deleted_ms,omitempty"`
	// WrittenMs has the time of each row's last write in ms since 1970, if the ticket asks for it. A change has one only if a rebuild
	// has copied it, since any other was written at CommitTimestamp.
	WrittenMs []int64 `json:"written_ms,omitempty"`
	// GapMs is set if records are missing among these offsets of a topic, as after compaction. It is the latest timestamp of a Kafka batch
	// that has such a gap or follows one, in ms since 1970.
	GapMs int64 `json:"gap_ms,omitempty"`
}

// SourceRange is the offsets from First to Last of a partition.
type SourceRange struct {
	Partition int32 `json:"partition"`
	First     int64 `json:"first"`
	Last      int64 `json:"last"`
}

// Named is the body of the actions on a database or table that need only its name.
type Named struct {
	Name string `json:"name"`
}

// CreateTable is the body of create_table.
type CreateTable struct {
	Named
	Schema  Schema  `json:"schema"`
	Options Options `json:"options"`
}
