package flightrpc

import "github.com/tidemark-io/tidemark/tableclient/protocol"

// The actions on captures, which keep tables equal to those of a PostgreSQL database. Unless its body is described here, an
// action takes [protocol.Named]. It returns a [protocol.Capture].
const (
	ActionCreateCapture   = "create_capture"
	ActionCheckCapture    = "check_capture" // takes CreateCapture, returns CapturePlan, and changes nothing
	ActionListCaptures    = "list_captures" // returns Captures
	ActionDescribeCapture = "describe_capture"
	ActionPauseCapture    = "pause_capture"
	ActionResumeCapture   = "resume_capture"
	ActionAlterCapture    = "alter_capture"
	ActionSyncCapture     = "sync_capture" // asks the capture to reach the source's present; see Capture.Requested
	ActionVerifyCapture   = "verify_capture"
	ActionDeleteCapture   = "delete_capture" // returns DeletedCapture
)

// Captures is the result of list_captures.
type Captures struct {
	Captures []protocol.Capture `json:"captures"`
}

// The actions on ingestions, which copy topics into tables.
const (
	ActionCreateIngestion   = "create_ingestion"
	ActionCheckIngestion    = "check_ingestion"
	ActionListIngestions    = "list_ingestions"
	ActionDescribeIngestion = "describe_ingestion"
	ActionPauseIngestion    = "pause_ingestion"
	ActionResumeIngestion   = "resume_ingestion"
	ActionAlterIngestion    = "alter_ingestion"
	ActionReplayIngestion   = "replay_ingestion"
	ActionAcceptIngestion   = "accept_ingestion"
	ActionDeleteIngestion   = "delete_ingestion"
)

// Ingestions is the result of list_ingestions.
type Ingestions struct {
	Ingestions []protocol.Ingestion `json:"ingestions"`
}

// The actions that rebuild and rename tables.
const (
	ActionRebuildTable          = "rebuild_table"
	ActionCheckRebuild          = "check_rebuild"
	ActionDescribeRebuild       = "describe_rebuild"
	ActionCancelRebuild         = "cancel_rebuild"
	ActionRebuildIngestion      = "rebuild_ingestion"
	ActionCheckIngestionRebuild = "check_ingestion_rebuild"
	ActionRenameTable           = "rename_table"
	ActionSwapTables            = "swap_tables"
	ActionDrainWrites           = "drain_writes"   // between nodes, before a rebuild's swap
	ActionIsReading             = "is_reading"     // between nodes, before a discarded table is dropped; takes [OnTableID], and returns a boolean
	ActionSealBucket            = "seal_bucket"    // likewise
	ActionBucketSources         = "bucket_sources" // likewise
)

// OnRebuild is the body of describe_rebuild and cancel_rebuild, which return a [protocol.Rebuild].
type OnRebuild struct {
	protocol.Named
	// TableID chooses the rebuild of the table that had this id, rather than the latest.
	TableID uint64 `json:"table_id,omitempty"`
}

// RenameTable is the body of rename_table, and of swap_tables, where To is the other table.
type RenameTable struct {
	protocol.Named
	To string `json:"to"`
	// TableID, unless it is 0, is the id that the named table must have. With it, a swap that is sent twice is refused the second time.
	TableID uint64 `json:"table_id,omitempty"`
}

// OnTableID is the body of drain_writes.
type OnTableID struct {
	Table uint64 `json:"table"`
}

// BucketSources is the result of bucket_sources, whose body is [OnBucket].
type BucketSources struct {
	// Sources are as in [SealedBucket]. They are durable, and later writes may move them.
	Sources []string `json:"sources,omitempty"`
	// ClientEnd is as in [SealedBucket].
	ClientEnd int64 `json:"client_end,omitempty"`
}

// SealBucket is the body of seal_bucket.
type SealBucket struct {
	OnBucket
	// Close also closes the bucket's stream, so that the swap can move it. It needs release 0.11.0.
	Close bool `json:"close,omitempty"`
}

// SealedBucket is the result of seal_bucket.
type SealedBucket struct {
	// End is the offset after the last row, which is durable. Rows counts the current rows of a primary-key bucket.
	End  int64 `json:"end"`
	Rows int64 `json:"rows,omitempty"`
	// Sources are opaque. They have the positions of the ingestions that have written to the bucket.
	Sources []string `json:"sources,omitempty"`
	// ClientEnd is the offset after the last row or change that a client has written, even if that is trimmed. It is 0 if none is known.
	ClientEnd int64 `json:"client_end,omitempty"`
	// Writers has the ids, without their epochs, of the writers whose batches the bucket would recognise. Release 0.11.0 sends none.
	Writers []int64 `json:"writers,omitempty"`
}

// The actions on views. Unless noted, one takes a [protocol.Named] and returns a [protocol.View].
const (
	ActionCreateView   = "create_view" // takes a [protocol.ViewSpec]
	ActionCheckView    = "check_view"  // likewise, and changes nothing
	ActionListViews    = "list_views"  // returns [Views]
	ActionDescribeView = "describe_view"
	ActionAwaitView    = "await_view"
	ActionPauseView    = "pause_view"
	ActionResumeView   = "resume_view"   // takes a [protocol.ResumeView]
	ActionAlterView    = "alter_view"    // takes an [protocol.AlterView]
	ActionVerifyView   = "verify_view"   // returns a [protocol.ViewVerification]
	ActionDeleteView   = "delete_view"   // returns nothing
	ActionViewFailures = "view_failures" // between nodes
)

// Views is the result of list_views, ordered by name.
type Views struct {
	Views []protocol.View `json:"views"`
}
