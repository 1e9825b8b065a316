package flightrpc

import "github.com/tidemark-io/tidemark/tableclient/protocol"

// The actions that repair a table's files, and that erase a table's deleted rows.
const (
	ActionRepairTable   = "repair_table"
	ActionRepairBucket  = "repair_bucket" // between nodes, as a step of repair_table
	ActionPurgeTable    = "purge_table"
	ActionDescribePurge = "describe_purge"
	ActionPurgePart     = "purge_part" // between nodes, as a step of purge_table
)

// RepairTable is the body of repair_table, which returns a [protocol.Repair].
type RepairTable struct {
	OnLake
	// Execute makes the changes. Without it the result is a plan.
	Execute bool `json:"execute,omitempty"`
	// Quick reads only the footers of data files and the sizes of snapshot files, and so misses damage in their rows.
	Quick bool `json:"quick,omitempty"`
}

// RepairBucket is the body of repair_bucket, which returns a [protocol.Repair]. Execute and Quick are as in [RepairTable].
type RepairBucket struct {
	OnBucket
	Execute bool `json:"execute,omitempty"`
	Quick   bool `json:"quick,omitempty"`
}

// PurgePart is the body of purge_part, which returns a [protocol.Purge].
type PurgePart struct {
	OnLake
	// Part is "lake" for the lake's owner, "bucket" for a bucket's leader, or "node" for every node.
	Part string `json:"part"`
	// Bucket and ChangelogEnd are for the part "bucket".
	Bucket       protocol.Bucket `json:"bucket"`
	ChangelogEnd int64           `json:"changelog_end,omitempty"`
}
