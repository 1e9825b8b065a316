package protocol

// LakeStatus describes a table's Iceberg copy.
type LakeStatus struct {
	// Owner is the node that commits to it.
	Owner int32 `json:"owner"`
	// MetadataLocation is the URI of the current metadata file, and CommittedMs its time in ms since 1970. Both are unset before
	// the first commit.
	MetadataLocation string `json:"metadata_location,omitempty"`
	CommittedMs      int64  `json:"committed_ms,omitempty"`
	// LagRows counts the rows, or changes, that the lake lacks, and is -1 if that is unknown. None is older than LagMs.
	LagRows int64 `json:"lag_rows"`
	LagMs   int64 `json:"lag_ms"`
	// Files and Bytes count the data and delete files of the current snapshot.
	Files int64 `json:"files"`
	Bytes int64 `json:"bytes"`
	// SortedBy names the columns by which the files are to be sorted. Of the Rows of the current snapshot, SortedRows are in such files.
	SortedBy   []string `json:"sorted_by,omitempty"`
	Rows       int64    `json:"rows,omitempty"`
	SortedRows int64    `json:"sorted_rows,omitempty"`
	// Error says why the last round failed, and CatalogError why the external catalog is behind.
	Error        string `json:"error,omitempty"`
	CatalogError string `json:"catalog_error,omitempty"`
	// Notes has a line for each column that Iceberg readers see with another type or precision.
	Notes []string `json:"notes,omitempty"`
}
