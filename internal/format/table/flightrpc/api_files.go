package flightrpc

// The calls with which a client reads the Parquet files of a table's lake itself.
const (
	ActionPlanFiles = "plan_files" // takes a [PlanFiles], and returns a [FilePlan]
	ActionHoldFiles = "hold_files"
	OpReadFile      = "read_file"
)

// FilePlan is one state of a table: the files of a version of its lake, and the log after them.
type FilePlan struct {
	// Reason says why the table must be read without its files. The other fields are then unset.
	Reason string `json:"reason,omitempty"`
	Table  uint64 `json:"table,omitempty"`
	// Version is the version of the lake. Its files are kept for HoldMs, and as long after each hold_files.
	Version int64 `json:"version,omitempty"`
	HoldMs  int64 `json:"hold_ms,omitempty"`
	// Columns has an entry for each column of the schema with SchemaID.
	SchemaID int16        `json:"schema_id"`
	Columns  []FileColumn `json:"columns,omitempty"`
	// Files has those of each bucket of a log table in the order of their offsets.
	Files []DataFile `json:"files,omitempty"`
	// Tickets return the TailRows rows that follow the files, or with a primary key the changes. Any node serves them.
	Tickets  []Scan `json:"tickets,omitempty"`
	TailRows int64  `json:"tail_rows,omitempty"`
	// Located says that [DataFile.Replaced] has all rows that those changes update or delete. Otherwise the client finds them by key.
	Located bool `json:"located,omitempty"`
}

// FileColumn finds a column in the files. Where a file lacks it, it is null.
type FileColumn struct {
	// FieldID is 0 for a column of type null, which no file has.
	FieldID int32 `json:"field_id"`
	// ExactID is set if that field is rounded down, and names one with the exact values.
	ExactID int32 `json:"exact_id,omitempty"`
	// Differs means that a cast by names may not give its values, or that some files lack the field ExactID.
	Differs bool `json:"differs,omitempty"`
}

// LakeFile is a Parquet file. Its content never changes.
type LakeFile struct {
	Name  string `json:"name"`
	Bytes int64  `json:"bytes"`
	Rows  int64  `json:"rows"`
}

// DataFile has rows of a table, apart from its first Skip and those whose positions are in the column pos of its Deletes.
type DataFile struct {
	LakeFile
	Skip    int64      `json:"skip,omitempty"`
	Deletes []LakeFile `json:"deletes,omitempty"`
	// Replaced has the positions of further rows to leave out, in ascending order, if the plan is [FilePlan.Located].
	Replaced []int64 `json:"replaced,omitempty"`
}

// HoldFiles is the body of hold_files.
type HoldFiles struct {
	OnLake
	Version int64 `json:"version"`
}

// ReadFile is the ticket for bytes of a [LakeFile]. They come in order, as the values of one binary column.
type ReadFile struct {
	Op     string `json:"op"`
	Table  uint64 `json:"table"`
	File   string `json:"file"`
	Offset int64  `json:"offset"`
	Length int64  `json:"length"`
}
