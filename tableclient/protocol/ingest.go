package protocol

import "encoding/json"

// FormatDebezium is the format of change events, in whatever encoding.
const FormatDebezium = "debezium"

// FormatRaw stores each value as it is, in the column "value".
const FormatRaw = "raw"

// FormatOTLP is the format of OpenTelemetry's export requests, in Protobuf or JSON. Each log record, span or data point is a row.
const FormatOTLP = "otlp"

// What an ingestion does with a record that does not fit.
const (
	OnErrorTable = "table" // stores it in the errors table
	OnErrorPause = "pause"
)

// The states of an ingestion.
const (
	IngestionRunning = "running"
	IngestionPaused  = "paused"
	IngestionFailing = "failing" // it keeps trying
	IngestionEnded   = "ended"   // its topic was deleted after it had caught up
)

// IngestionSpec defines an ingestion.
type IngestionSpec struct {
	Name  string `json:"name"`
	Topic string `json:"topic"`
	Table string `json:"table"`
	// Topics, in place of Topic, is a regular expression. Each topic whose whole name matches, now or later, gets an ingestion
	// NAME:TOPIC. In Table, $1 or ${1} then stands for the first group of the match.
	Topics string `json:"topics,omitempty"`
	// Format is "json", "avro", "protobuf", "json-schema", [FormatDebezium], [FormatOTLP] or [FormatRaw]. If empty, it is detected.
	Format string `json:"format,omitempty"`
	// Subject has the schema of records that carry no schema id.
	Subject string `json:"subject,omitempty"`
	// Include adds columns for parts of the record: "key", "headers", "timestamp", "partition", "offset", "topic", or "type",
	// which is the name of its schema.
	Include []string `json:"include,omitempty"`
	// Exclude has the paths of fields that are not stored, such as user.email. In a path, * stands for any name and ** for any
	// depth. Double quotes go around a name with a dot.
	Exclude []string `json:"exclude,omitempty"`
	// Columns have the values of nested fields.
	Columns []IngestionColumn `json:"columns,omitempty"`
	// Where is a filter. Rows that do not match are not stored; a Debezium event that does not match deletes its key.
	Where string `json:"where,omitempty"`
	// SkipUnmatched lets any other record that does not match leave the row of its key as it is. Without it, a filter is refused
	// where that could keep an outdated row.
	SkipUnmatched bool `json:"skip_unmatched,omitempty"`
	// SoftDeletes makes a delete keep the row, and set its column _deleted_at.
	SoftDeletes bool `json:"soft_deletes,omitempty"`
	// SharedKeys lets the rows replace and delete those of other topics that fill the same primary-key table.
	SharedKeys bool `json:"shared_keys,omitempty"`
	// KeyColumns come from the record's key: from its fields with these names or, for a single column, from a plain key.
	KeyColumns []string `json:"key_columns,omitempty"`
	// OnError defaults to [OnErrorTable].
	OnError string `json:"on_error,omitempty"`
	// IgnoreExtra leaves out the fields that the table lacks, instead of adding them.
	IgnoreExtra bool `json:"ignore_extra,omitempty"`
	// Strict makes a value of JSON without a schema an error if it does not fit its column. Otherwise inferred numbers and times
	// widen, and the column _rest has what no other takes. [OnErrorPause] implies it, and ingestions of release 0.3.0 have it.
	Strict bool `json:"strict,omitempty"`
	// Epoch is "s", "ms", "us" or "ns": the unit of JSON numbers in declared timestamp and date columns, counted from 1970.
	Epoch string `json:"epoch,omitempty"`
	// Schema and Options are used if the table has to be created. Columns that Schema lacks come from the records.
	Schema  Schema  `json:"schema,omitzero"`
	Options Options `json:"options,omitzero"`
}

// IngestionColumn is a column with the value of the field at a path, such as repository.id.
type IngestionColumn struct {
	Name string `json:"name"`
	Path string `json:"path"`
}

// CreateIngestion is the body of create_ingestion and check_ingestion.
type CreateIngestion struct {
	IngestionSpec
	From Place `json:"from,omitzero"`
}

// IngestionCheck is the result of check_ingestion.
type IngestionCheck struct {
	// NewTable is the table that the first records would create. It is nil if the table exists, or they do not tell.
	NewTable *CreateTable `json:"new_table,omitempty"`
	// Topics are those that a pattern matches now.
	Topics []string `json:"topics,omitempty"`
	// Warning says why the ingestion would not store rows for now, or why they may be wrong.
	Warning string `json:"warning,omitempty"`
}

// Place is a position in each partition of a topic. At most one field is set; the zero value is the start.
type Place struct {
	Offset *int64 `json:"offset,omitempty"`
	// BeforeEnd counts offsets back from the end.
	BeforeEnd *int64 `json:"before_end,omitempty"`
	// Timestamp, in ms since 1970, stands for the first record that is not older.
	Timestamp *int64 `json:"timestamp,omitempty"`
	// Offsets must name every partition, unless it restarts an ingestion of the same topic, whose other partitions go on.
	Offsets *PartitionOffsets `json:"offsets,omitempty"`
	// Group stands for the committed offsets of a consumer group, and the start of each partition for which it has none.
	Group string `json:"group,omitempty"`
}

// PartitionOffsets has an offset for each of some partitions.
type PartitionOffsets map[int32]int64

// AlterIngestion is the body of alter_ingestion.
type AlterIngestion struct {
	Named
	// Set replaces members of the JSON form of [IngestionSpec], except its names. Null restores the default.
	Set map[string]json.RawMessage `json:"set"`
	// TakeOver makes the caller the creator, with whose rights the ingestion runs. Set may then be empty.
	TakeOver bool `json:"take_over,omitempty"`
}

// ResumeIngestion is the body of resume_ingestion.
type ResumeIngestion struct {
	Named
	// Skip sends the record that has paused the ingestion, or holds up one of its partitions, to the errors table.
	Skip bool `json:"skip,omitempty"`
	// From starts again at a place, with the topic and table that now have the names. Records that were stored are stored again.
	From *Place `json:"from,omitempty"`
}

// Ingestion is the result of describe_ingestion and of the actions that change one. Its progress may be seconds old.
type Ingestion struct {
	IngestionSpec
	Creator   string `json:"creator,omitempty"`
	CreatedMs int64  `json:"created_ms"`
	// Node runs it; -1 if none can.
	Node  int32  `json:"node"`
	State string `json:"state"`
	// Reason says why it is failing, or has paused itself.
	Reason      string `json:"reason,omitempty"`
	ErrorsTable string `json:"errors_table"`
	// Warning says that rows may be wrong although it runs.
	Warning string `json:"warning,omitempty"`
	IngestionCounts
	// Unresolved counts the errors and missed records that reads of the table warn of, until a replay or accept_ingestion ends that.
	Unresolved int64 `json:"unresolved,omitempty"`
	// RestPaths has the commonest paths in the column _rest, for callers who may read the topic.
	RestPaths []RestPath `json:"rest_paths,omitempty"`
	// Misfits has the fields that have left most values in _rest because of their types, for the same callers.
	Misfits []IngestionMisfits `json:"misfits,omitempty"`
	// Migrations has the latest changes of the columns in Debezium's events, oldest first, for callers who may read the topic.
	Migrations []IngestionMigration `json:"migrations,omitempty"`
	// Lag is the sum over the partitions whose end is known.
	Lag        int64                `json:"lag"`
	Partitions []IngestionPartition `json:"partitions"`
	// Skippable means that [ResumeIngestion.Skip] would remove the Reason.
	Skippable bool `json:"skippable,omitempty"`
	// Replay is nil unless there was one since the ingestion began.
	Replay *IngestionReplay `json:"replay,omitempty"`
	// Members names the ingestions of the topics that match Topics. Counts and Lag are then their sums.
	Members []string `json:"members,omitempty"`
	// Pending names the topics that match and have no member yet.
	Pending []string `json:"pending,omitempty"`
}

// IngestionReplay says what replay_ingestion has done.
type IngestionReplay struct {
	// Running means that the counts do not include the latest replay yet.
	Running bool `json:"running"`
	// Moved counts the records with which all replays changed the table, and Kept those that the latest left in the errors table.
	Moved int64 `json:"moved"`
	Kept  int64 `json:"kept"`
	// Superseded counts those of Kept that a newer change of their key has replaced, so that there is nothing to mend.
	Superseded int64 `json:"superseded,omitempty"`
	// Skipped counts the records that all replays took out of the errors table because they fit, but that changed no row.
	Skipped int64 `json:"skipped,omitempty"`
}

// IngestionCounts says what became of the records since an ingestion began.
type IngestionCounts struct {
	// Records were applied to the table, also by a replay. Errors went to the errors table, and were still there after the latest replay.
	Records int64 `json:"records"`
	Errors  int64 `json:"errors"`
	// Rest counts those of Records that have a value in the column _rest.
	Rest int64 `json:"rest,omitempty"`
	// Cut counts those of Records in which a time has lost its digits below a microsecond, as its column's unit is fixed.
	Cut int64 `json:"cut,omitempty"`
	// Filtered records had no row that matches Where.
	Filtered int64 `json:"filtered,omitempty"`
	// Tombstones were skipped, because the table has no primary key.
	Tombstones int64 `json:"tombstones"`
	// Skipped records needed no change of the table: a later change had made them obsolete, or they were arrays without objects.
	Skipped int64 `json:"skipped,omitempty"`
	// Unmatched counts those of Records that are Debezium's deletes and found no row.
	Unmatched int64 `json:"unmatched,omitempty"`
	// Missed offsets were deleted from the topic before they were read.
	Missed    int64  `json:"missed"`
	LastError string `json:"last_error,omitempty"`
}

// IngestionMigration is a change of the table that Debezium captures, as its events show it. The source sends no events for the
// values that a migration fills in or converts, so rows from before it can differ from the source's.
type IngestionMigration struct {
	// Partition and Offset locate the first event after it.
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
	// Added, Dropped and Retyped name columns. A renamed one is both dropped and added.
	Added   []string `json:"added,omitempty"`
	Dropped []string `json:"dropped,omitempty"`
	Retyped []string `json:"retyped,omitempty"`
	// IfRenamed and IfDropped are command lines that make the table follow, for the dropped columns that it still has.
	IfRenamed []string `json:"if_renamed,omitempty"`
	IfDropped []string `json:"if_dropped,omitempty"`
}

// IngestionMisfits counts the values that did not fit the type of a column, or of a field within one. They are null there, and kept in _rest.
type IngestionMisfits struct {
	// Path is names joined by dots, with [] for the elements of a list.
	Path   string `json:"path"`
	Values int64  `json:"values"`
	// Command is a command line that makes the field a string, and moves the values into it.
	Command string `json:"command"`
}

// RestPath counts values that no column has taken.
type RestPath struct {
	// Path is keys joined by dots, with * for the numbers and ids in the last.
	Path string `json:"path"`
	// Values is a lower bound.
	Values int64 `json:"values"`
}

// IngestionPartition is the progress in one partition.
type IngestionPartition struct {
	Partition int32 `json:"partition"`
	// Offset is the next to be stored. End is the end of the committed records, or -1 if the partition is unavailable or has
	// lost records.
	Offset int64 `json:"offset"`
	End    int64 `json:"end"`
}
