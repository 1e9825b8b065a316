package protocol

import "encoding/json"

// TableReplaced begins the message of the error, with the code FAILED_PRECONDITION, that a table gives once a rebuild has
// replaced it. A batch that gets it was not stored, and neither was a later one. A tail gets it after the last row.
const TableReplaced = "table_replaced: "

// The states of a [Rebuild].
const (
	RebuildRunning = "running"
	RebuildDone    = "done"
	// RebuildStopped has left the table as it was.
	RebuildStopped = "stopped"
)

// Reshape says how a rebuilt table differs. Columns change in the order of the fields, and the layout uses their new names.
type Reshape struct {
	Drop []string `json:"drop,omitempty"`
	// Rename maps old names to new ones.
	Rename map[string]string `json:"rename,omitempty"`
	// Types has existing columns with their new types. A column that takes no null stays so.
	Types Schema `json:"types,omitzero"`
	// Add has new columns. One that exists gets the type instead.
	Add Schema `json:"add,omitzero"`

	// Buckets stays as it is if it is 0. So does a list that is nil, while an empty one removes the setting.
	Buckets     int32    `json:"buckets,omitempty"`
	BucketKey   []string `json:"bucket_key,omitzero"`
	PartitionBy []string `json:"partition_by,omitzero"`
	PrimaryKey  []string `json:"primary_key,omitzero"`

	// Where is a filter, as for a read of the old table. Rows that do not match it are left out.
	Where string `json:"where,omitempty"`
	// Keep is [KeepFirst] or [KeepLast]: the row that stays of those with the same new primary key. Without it, such rows stop the rebuild.
	// Rows are in the order of KeepBy, and then in that of their commit times in a log, or else of their old primary key. A row
	// that a primary-key table marks as deleted stays only if all of them are.
	Keep string `json:"keep,omitempty"`
	// KeepBy is a column of the new table, by default its version column. A row with null there stays only if all of them have it.
	KeepBy string `json:"keep_by,omitempty"`
}

// The values of [Reshape.Keep].
const (
	KeepFirst = "first"
	KeepLast  = "last"
)

// RebuildTable is the body of rebuild_table, which returns a [Rebuild], and of check_rebuild, which returns a [RebuildCheck].
type RebuildTable struct {
	Named
	Reshape
	// KeepOldMs is how long the old table stays after the swap: by default a day, and at least five minutes.
	KeepOldMs int64 `json:"keep_old_ms,omitempty"`
}

// RebuildIngestion is the body of rebuild_ingestion and check_ingestion_rebuild, whose results are as for [RebuildTable]. Name is
// the ingestion's.
type RebuildIngestion struct {
	RebuildTable
	// Set has new settings, as in [AlterIngestion]. Those of "schema" act like Add, and "options" may have only the layout.
	Set map[string]json.RawMessage `json:"set,omitempty"`
	// AllowLoss swaps even if the new table lacks rows or writes that the old one has.
	AllowLoss bool `json:"allow_loss,omitempty"`
}

// Rebuild is the state of a table's rebuild.
type Rebuild struct {
	// Name and TableID identify the table when the rebuild began.
	Name    string `json:"name"`
	TableID uint64 `json:"table_id"`
	// Ingestion is set if the new table is filled from this ingestion's topic.
	Ingestion string `json:"ingestion,omitempty"`
	State     string `json:"state"`
	StartedMs int64  `json:"started_ms"`
	// Done and Total count rows and changes, or with Ingestion records. They are up to 2 s old, and Total grows with the table.
	Done  int64 `json:"done"`
	Total int64 `json:"total"`
	// Reason says what a running rebuild waits for, or why one has stopped. Findings names the first rows that stopped it.
	Reason   string   `json:"reason,omitempty"`
	Findings []string `json:"findings,omitempty"`
	// Notes has a sentence for each consequence that is easy to miss.
	Notes []string `json:"notes,omitempty"`
	// OldTable is the name under which the replaced table can be read until ExpiresMs. Times are in ms since 1970.
	OldTable  string `json:"old_table,omitempty"`
	ExpiresMs int64  `json:"expires_ms,omitempty"`
	// PausedMs is how long writes had waited when the swap was proposed.
	PausedMs int64 `json:"paused_ms,omitempty"`
	// LeftOut is how many rows of the old table Where and Keep have left out, once a rebuild from those rows is done.
	LeftOut int64 `json:"left_out,omitempty"`
}

// RebuildCheck is what a rebuild would do with the rows that a table has now.
type RebuildCheck struct {
	Schema  Schema  `json:"schema"`
	Options Options `json:"options"`
	Rows    int64   `json:"rows"`
	// LeftOut is how many of the rows Where and Keep leave out.
	LeftOut int64 `json:"left_out,omitempty"`
	// Bytes estimates the space that the new table takes in the object store, beside the old one.
	Bytes int64 `json:"bytes"`
	// Reason is empty unless the rebuild would stop. It, Findings and Notes are as in [Rebuild].
	Reason   string   `json:"reason,omitempty"`
	Findings []string `json:"findings,omitempty"`
	Notes    []string `json:"notes,omitempty"`
}

// Predecessor is a table that a rebuild has replaced.
type Predecessor struct {
	ID uint64 `json:"id"`
	// Generation is its [Table.Generation], or 0 if a release before 0.12.0 has replaced it.
	Generation int64 `json:"generation,omitempty"`
	// SwappedMs is in ms since 1970.
	SwappedMs int64 `json:"swapped_ms"`
	// Renamed maps the names of its columns to those that they got in its successor.
	Renamed map[string]string `json:"renamed,omitempty"`
	// Source is the [Batch.Source] of the rows that were copied from it. It is 0 if its successor was filled from a topic.
	Source uint64 `json:"source,omitempty"`
	// RetractionSource is the [Batch.Source] of the deletes that its successor's changelog has for rows that were left out.
	RetractionSource uint64 `json:"retraction_source,omitempty"`
}
