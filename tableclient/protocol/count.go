package protocol

// Counted is the result of count_rows.
type Counted struct {
	// Rows is the number of rows that the read returns.
	Rows int64 `json:"rows"`
	ScanCounters
}

// ScanCounters tell what a read has read, and what it could skip. Each count of things leaves out those skipped.
type ScanCounters struct {
	Partitions        int64 `json:"partitions,omitempty"`
	PartitionsSkipped int64 `json:"partitions_skipped,omitempty"`
	Buckets           int64 `json:"buckets,omitempty"`
	BucketsSkipped    int64 `json:"buckets_skipped,omitempty"`
	// KeyRanges is the number of ranges of primary keys that were read instead of whole buckets.
	KeyRanges int64 `json:"key_ranges,omitempty"`
	// Files, row groups and columns refer to Parquet files.
	Files            int64 `json:"files,omitempty"`
	FilesSkipped     int64 `json:"files_skipped,omitempty"`
	RowGroups        int64 `json:"row_groups,omitempty"`
	RowGroupsSkipped int64 `json:"row_groups_skipped,omitempty"`
	ColumnsSkipped   int64 `json:"columns_skipped,omitempty"`
	// RowsSkipped counts within the buckets that were read.
	RowsRead    int64 `json:"rows_read,omitempty"`
	RowsSkipped int64 `json:"rows_skipped,omitempty"`
	// BytesRead is the stored size of the batches and Parquet columns that were read, from a cache or not.
	BytesRead int64 `json:"bytes_read,omitempty"`
}

// Add adds other to c.
func (c *Counted) Add(other Counted) {
	c.Rows += other.Rows
	c.Partitions += other.Partitions
	c.PartitionsSkipped += other.PartitionsSkipped
	c.Buckets += other.Buckets
	c.BucketsSkipped += other.BucketsSkipped
	c.KeyRanges += other.KeyRanges
	c.Files += other.Files
	c.FilesSkipped += other.FilesSkipped
	c.RowGroups += other.RowGroups
	c.RowGroupsSkipped += other.RowGroupsSkipped
	c.ColumnsSkipped += other.ColumnsSkipped
	c.RowsRead += other.RowsRead
	c.RowsSkipped += other.RowsSkipped
	c.BytesRead += other.BytesRead
}
