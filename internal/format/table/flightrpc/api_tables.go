package flightrpc

import "github.com/tidemark-io/tidemark/tableclient/protocol"

// OpCheckRows is the op of a DoPut that stores nothing.
const OpCheckRows = "check_rows"

// CheckRows is the command of a DoPut that fails as the creation of a table would, or a first write of one of its batches.
type CheckRows struct {
	Op string `json:"op"`
	protocol.CreateTable
}

// CountRows is the body of count_rows. Its Columns default to none.
type CountRows struct {
	protocol.Named
	Selection
}

// ActionCorrectFilter takes and returns [TableFilter]. A read compares the stored texts, so a client first corrects the filter of its user.
const ActionCorrectFilter = "correct_filter"

// TableFilter is a filter for a table.
type TableFilter struct {
	protocol.Named
	Filter string `json:"filter"`
	// Follow says that the read will wait for new rows.
	Follow bool `json:"follow,omitempty"`
}

// ActionCaptureOffsets takes [OnTables] and returns [CaptureOffsets].
const ActionCaptureOffsets = "capture_offsets"

// OnTables names several tables.
type OnTables struct {
	Names []string `json:"names"`
	// Forwarded is set between nodes. It makes a node answer from what it knows itself.
	Forwarded bool `json:"forwarded,omitempty"`
}

// CaptureOffsets has a [Selection.At] for each table that a capture fills, under its full name. At these offsets, the tables of
// one capture have the same transactions of their source, and each of them whole.
type CaptureOffsets struct {
	Tables map[string][]protocol.BucketOffset `json:"tables"`
}

// PlanFiles is the body of plan_files.
type PlanFiles struct {
	OnLake
	// At has the offsets at which to read, as in a [Selection].
	At []protocol.BucketOffset `json:"at,omitempty"`
}

// ActionCreatePartitions is [ActionCreatePartition] for up to [MaxPartitionKeys] keys.
const ActionCreatePartitions = "create_partitions"

// MaxPartitionKeys is the most keys of a [NamedPartitions].
const MaxPartitionKeys = 256

// NamedPartitions is the body of create_partitions.
type NamedPartitions struct {
	protocol.Named
	Keys []string `json:"keys"`
}

// Buckets is the result of create_partitions: the first bucket of the partition of each key.
type Buckets struct {
	Buckets []protocol.Bucket `json:"buckets"`
}

// ActionCheckRemoval makes the checks of an action that removes rows, and changes nothing.
const ActionCheckRemoval = "check_removal"

// OpRoute is a DoExchange of rows for the buckets that they belong to.
const OpRoute = "route"

// Route is the command of [OpRoute].
type Route struct {
	Op   string   `json:"op"`
	Path []string `json:"path"`
}
