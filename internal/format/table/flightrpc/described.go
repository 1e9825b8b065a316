package flightrpc

import "github.com/tidemark-io/tidemark/tableclient/protocol"

// BriefBuckets is the [DescribeTable.MaxBuckets] of clients that need few buckets or none. Most tables fit whole, and a larger one
// shows the partitions that are usually written, and the nodes that lead them.
const BriefBuckets = 64

// DescribeTable is the body of describe_table.
type DescribeTable struct {
	protocol.Named
	// MaxBuckets, unless it is 0, leaves out the oldest partitions, so that at most so many buckets remain. The newest partition is
	// always described whole, and so is a topic.
	MaxBuckets int `json:"max_buckets,omitempty"`
}

// ActionFindPartitions takes [FindPartitions] and returns [FoundPartitions].
const ActionFindPartitions = "find_partitions"

// FindPartitions asks for at most [MaxPartitionKeys] partitions. It names the table by its id, which a rename or a rebuild
// does not give to another.
type FindPartitions struct {
	Table uint64   `json:"table"`
	Keys  []string `json:"keys"`
}

// FoundPartitions has the buckets of those partitions that exist.
type FoundPartitions struct {
	Buckets []protocol.Placement `json:"buckets"`
}

// ActionDescribeBuckets takes [DescribeBuckets] and returns [BucketStates].
const ActionDescribeBuckets = "describe_buckets"

// MaxDescribedBuckets bounds [DescribeBuckets.Buckets].
const MaxDescribedBuckets = 1024

// DescribeBuckets asks any node for the states of buckets.
type DescribeBuckets struct {
	Buckets []protocol.Bucket `json:"buckets"`
	// Forwarded makes the call fail unless the node leads them all.
	Forwarded bool `json:"forwarded,omitempty"`
}

// BucketStates has the order of [DescribeBuckets.Buckets].
type BucketStates struct {
	States []*protocol.BucketState `json:"states"`
}

// ActionDescribeTables takes [DescribeTables] and returns [DescribedTables].
const ActionDescribeTables = "describe_tables"

// DescribeTables asks for a page of the tables that list_tables names.
type DescribeTables struct {
	Database string `json:"database,omitempty"`
	// After is the Next of the page before, or empty.
	After string `json:"after,omitempty"`
}

// DescribedTables is one page, in the order of the names.
type DescribedTables struct {
	Tables []*protocol.Table `json:"tables"`
	// Next is empty on the last page.
	Next string `json:"next,omitempty"`
}

// BucketsOf returns the bucket of each placement.
func BucketsOf(placements []protocol.Placement) []protocol.Bucket {
	buckets := make([]protocol.Bucket, len(placements))
	for i, p := range placements {
		buckets[i] = p.Bucket
	}
	return buckets
}
