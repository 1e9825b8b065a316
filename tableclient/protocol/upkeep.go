package protocol

// Repair is what repair_table has done, or would do.
type Repair struct {
	// Damaged counts the files that are missing or damaged, and Findings describes the first 100.
	Damaged  int      `json:"damaged"`
	Findings []string `json:"findings,omitempty"`
	// Needed says whether there is anything to change.
	Needed bool `json:"needed"`
	// RowsFromFiles and RowsFromLog count the rows of a log table that come back from other Parquet files, and from the log.
	RowsFromFiles int64 `json:"rows_from_files"`
	RowsFromLog   int64 `json:"rows_from_log"`
	// Rewritten counts the buckets of a primary-key table that are written anew from their current rows.
	Rewritten int `json:"rewritten"`
	// Lost has the offsets that nothing in the store has, also those that an earlier repair has named.
	Lost []LostRange `json:"lost,omitempty"`
	// ExpiredSnapshots counts the snapshots that engines can no longer query, as far as they are known.
	ExpiredSnapshots int `json:"expired_snapshots"`
	// Quarantined has the keys of copies of the damaged files that had lost offsets.
	Quarantined []string `json:"quarantined,omitempty"`
	// SnapshotsFromLake counts the buckets of a primary-key table whose snapshot is restored from the lake, and SnapshotsFromRows those
	// whose leader or changelog still has all rows.
	SnapshotsFromLake int `json:"snapshots_from_lake,omitempty"`
	SnapshotsFromRows int `json:"snapshots_from_rows,omitempty"`
	// Notes has a sentence for each thing that is not examined or not restored.
	Notes []string `json:"notes,omitempty"`
}

// LostRange is the offsets [From, To) of a bucket.
type LostRange struct {
	// Partition is the partition's key, or empty.
	Partition string `json:"partition,omitempty"`
	Bucket    int32  `json:"bucket"`
	From      int64  `json:"from"`
	To        int64  `json:"to"`
}

// Purge is the result of purge_table, whose body is [Named].
type Purge struct {
	// TrimmedChanges counts what was deleted of a primary-key table's changelog.
	TrimmedChanges int64 `json:"trimmed_changes"`
	// ExpiredSnapshots and DeletedFiles count what was removed of the table's Iceberg copy.
	ExpiredSnapshots int64 `json:"expired_snapshots"`
	DeletedFiles     int   `json:"deleted_files"`
	// RemovedPartitions counts the partitions that had no rows left, whose keys are erased too.
	RemovedPartitions int `json:"removed_partitions,omitempty"`
	// Left has a sentence for each place that may still hold deleted rows.
	Left []string `json:"left,omitempty"`
	// Notes has a sentence for each other system that may keep a copy, which only its operator can erase.
	Notes []string `json:"notes,omitempty"`
}

// PurgeProgress is the result of describe_purge, whose body is [Named].
type PurgeProgress struct {
	// WaitingFor names the current step. It is empty unless the node that was asked is running a purge of the table.
	WaitingFor string `json:"waiting_for,omitempty"`
	// Done and Total count the buckets of a step that has any.
	Done  int `json:"done,omitempty"`
	Total int `json:"total,omitempty"`
	// Problem is the last error of the object store, while that is failing.
	Problem string `json:"problem,omitempty"`
}
