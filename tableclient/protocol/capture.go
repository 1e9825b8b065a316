package protocol

import "slices"

// The states of a [Capture].
const (
	CaptureStarting = "starting"
	CaptureRunning  = "running"
	CapturePaused   = "paused"
	// CaptureFailing is retried. The tables stay as they are meanwhile.
	CaptureFailing = "failing"
)

// The states of a [CapturedTable].
const (
	TableCopying   = "copying"
	TableRepairing = "repairing"
	// TableFollowing has every change of its source up to [Capture.LSN].
	TableFollowing = "following"
	// TableStopped waits for a person, who finds in its reason what to do.
	TableStopped = "stopped"
	// TableSkipped could not be captured when the capture was created, for its reason. It is copied once that has changed.
	TableSkipped = "skipped"
	// TableRemoved keeps the rows of a source table that was dropped or is no longer selected.
	TableRemoved = "removed"
)

// CaptureSpec is the settings of a capture. In its patterns, * stands for any text. A table is SCHEMA.TABLE and a column is
// SCHEMA.TABLE.COLUMN; without SCHEMA, it is in public.
type CaptureSpec struct {
	Name string `json:"name"`
	// From is postgres://USER@HOST:PORT/DATABASE?sslmode=MODE, without a password.
	From string `json:"from"`
	// CA has the authorities of the source's certificate, as PEM. The default is the system's.
	CA string `json:"ca,omitempty"`
	// Tables and ExcludeTables are patterns of tables.
	Tables        []string `json:"tables"`
	ExcludeTables []string `json:"exclude_tables,omitempty"`
	// Exclude and Text are patterns of columns, which are left out or stored as PostgreSQL's text.
	Exclude []string `json:"exclude,omitempty"`
	Text    []string `json:"text,omitempty"`
	// Columns are patterns of the columns to take. Of a table that one of them is for, all others are left out.
	Columns []string `json:"columns,omitempty"`
	// Types has PATTERN=decimal(PRECISION, SCALE) for columns of the type numeric. The last that matches applies.
	Types []string `json:"types,omitempty"`
	// CopyRate bounds the rows a second that copies, repairs and verifications read. 0 is no bound.
	CopyRate int64 `json:"copy_rate,omitempty"`

	// Database is where the tables are created. The default is Name.
	Database string `json:"database,omitempty"`
	// Publication names one that the capture uses and never changes. The default is tidemark_NAME, which it creates unless it exists.
	Publication string `json:"publication,omitempty"`
	// Lake and Buckets are the options of new tables.
	Lake    bool  `json:"lake,omitempty"`
	Buckets int32 `json:"buckets,omitempty"`
	// SoftDeletes keeps deleted rows, with the time in the column _deleted_at.
	SoftDeletes bool `json:"soft_deletes,omitempty"`
	// UseExisting takes over tables that exist in Database, and makes them equal to the source.
	UseExisting bool `json:"use_existing,omitempty"`
}

// CreateCapture is the body of create_capture and check_capture.
type CreateCapture struct {
	CaptureSpec
	// Password is stored encrypted, and no result has it.
	Password string `json:"password,omitempty"`
}

// AlterCapture is the body of alter_capture. It replaces the settings that are not nil. Another server or user needs the password again.
type AlterCapture struct {
	Named
	From          *string  `json:"from,omitempty"`
	CA            *string  `json:"ca,omitempty"`
	Password      *string  `json:"password,omitempty"`
	Tables        []string `json:"tables,omitzero"`
	ExcludeTables []string `json:"exclude_tables,omitzero"`
	Exclude       []string `json:"exclude,omitzero"`
	Text          []string `json:"text,omitzero"`
	CopyRate      *int64   `json:"copy_rate,omitempty"`
	Columns       []string `json:"columns,omitzero"`
	Types         []string `json:"types,omitzero"`
	// Add puts the given patterns after those of each list, instead of replacing them.
	Add bool `json:"add,omitempty"`
}

// Replacing returns an alteration without Add that has the same effect on a capture with the current settings.
func (a AlterCapture) Replacing(current CaptureSpec) AlterCapture {
	if !a.Add {
		return a
	}
	a.Add = false
	for list, set := range map[*[]string][]string{
		&a.Tables: current.Tables, &a.ExcludeTables: current.ExcludeTables, &a.Exclude: current.Exclude,
		&a.Columns: current.Columns, &a.Text: current.Text, &a.Types: current.Types,
	} {
		if *list != nil {
			others := slices.DeleteFunc(append([]string{}, set...), func(pattern string) bool { return slices.Contains(*list, pattern) })
			*list = append(others, *list...)
		}
	}
	return a
}

// ResumeCapture is the body of resume_capture, which also tries stopped tables again.
type ResumeCapture struct {
	Named
	// AcceptNewSource consents to making the tables equal to another database than the one that they came from.
	AcceptNewSource bool `json:"accept_new_source,omitempty"`
}

// VerifyCapture is the body of verify_capture. It does not wait: see [CapturedTable.Verification].
type VerifyCapture struct {
	Named
	// Tables are patterns of the source's tables. The default is all.
	Tables []string `json:"tables,omitempty"`
	// Repair also mends the rows that differ.
	Repair bool `json:"repair,omitempty"`
}

// CapturePlan is what creating a capture would do.
type CapturePlan struct {
	// Tables have their names, estimated rows and columns that are left out.
	Tables []CapturedTable `json:"tables"`
	// Problems prevent the capture.
	Problems []CaptureProblem `json:"problems,omitempty"`
	Warnings []string         `json:"warnings,omitempty"`
	// SQL has the statements by which the capture would change the source.
	SQL []string `json:"sql,omitempty"`
	// SkippedSQL has the statements that would give skipped tables a key.
	SkippedSQL []string `json:"skipped_sql,omitempty"`
}

// CaptureProblem is a reason why a capture cannot be created, and the SQL, if any, by which an administrator removes it.
type CaptureProblem struct {
	Text string `json:"text"`
	SQL  string `json:"sql,omitempty"`
}

// Capture is the settings and the state of a capture. Its progress is up to 10 s old.
type Capture struct {
	CaptureSpec
	Slot  string `json:"slot"`
	Node  int32  `json:"node"`
	State string `json:"state"`
	// Reason says why it is failing.
	Reason   string   `json:"reason,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// LSN is the commit up to which the following tables have every change. CommittedMs is its time at the source, in ms since 1970.
	LSN         string `json:"lsn,omitempty"`
	CommittedMs int64  `json:"committed_ms,omitempty"`
	// RetainedBytes is the WAL that the source keeps for the slot, or -1 if that is not known.
	RetainedBytes int64 `json:"retained_bytes"`
	// Requested counts the calls of sync_capture and verify_capture. Once Synced has reached the number that a call returned,
	// LSN and the states of the tables cover everything that was committed before that call.
	Requested int64 `json:"requested"`
	Synced    int64 `json:"synced"`
	// Captured is ordered by name.
	Captured []CapturedTable `json:"captured"`
}

// CapturedTable is one table of a capture.
type CapturedTable struct {
	// Name is "database.table", and Source is "schema.table".
	Name   string `json:"name"`
	Source string `json:"source"`
	State  string `json:"state,omitempty"`
	Reason string `json:"reason,omitempty"`
	// ReadRows is the progress of a copy, repair or verification, and EstimatedRows the source's estimate of its rows, or -1.
	ReadRows      int64 `json:"read_rows"`
	EstimatedRows int64 `json:"estimated_rows"`
	// LeftOut has the columns that are excluded or generated.
	LeftOut      []string      `json:"left_out,omitempty"`
	Verification *Verification `json:"verification,omitempty"`
}

// Verification is the latest comparison of a table with its source.
type Verification struct {
	// Request is the [Capture.Requested] of the call that asked for it.
	Request int64 `json:"request"`
	Repair  bool  `json:"repair,omitempty"`
	Done    bool  `json:"done"`
	// Rows were compared, and Differing of them differ, are missing or are extra. Examples names the first of those.
	Rows      int64    `json:"rows"`
	Differing int64    `json:"differing"`
	Examples  []string `json:"examples,omitempty"`
}

// DeletedCapture is the result of delete_capture.
type DeletedCapture struct {
	// Left has what could not be removed from the source, and how to remove it.
	Left []CaptureProblem `json:"left,omitempty"`
}
