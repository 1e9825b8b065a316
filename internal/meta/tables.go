package meta

import "context"

// Tables is the metadata log as whoever keeps tables sees it. It is safe for concurrent use and holds nothing of its own: several
// may be made of one log, which must outlive them.
//
// Every method proposes one command and returns once it is durable and applied here. A command that was rejected is a
// [*Rejection]; what else may be the error is at [Log.Propose]. A log below [LevelTables] answers a [*LevelError].
type Tables struct{ log *Log }

// NewTables returns the tables that a log holds.
func NewTables(log *Log) *Tables { return &Tables{log: log} }

// AddSchema adds the next version of a table's schema and returns it (CAT-2). Errors to match: [TableNotExist],
// [SchemaConflict], [SchemaLimit], [SchemaIncompatible], [InvalidArgument].
func (t *Tables) AddSchema(ctx context.Context, id TableID, expectedLast int16, schema []byte) (version int16, err error) {
	done, err := t.log.Do(ctx, AddSchema{Table: id, ExpectedLast: expectedLast, Schema: schema})
	return int16(done.ID), err
}

// AddBuckets adds count buckets to a table that has expected ones, and to each of its partitions (CAT-3). Errors to match:
// [TableNotExist], [BucketConflict], [InvalidArgument].
func (t *Tables) AddBuckets(ctx context.Context, id TableID, expected, count int32) error {
	_, err := t.log.Do(ctx, AddBuckets{Table: id, Expected: uint32(expected), Count: uint32(count)})
	return err
}

// LeadBucket gives a node the next leader epoch of a bucket (KV-5). The node leads once it has opened the bucket's stream in that
// epoch (KV-6). Errors to match: [NodeEpochMismatch], [CoordinatorFenced], [TableNotExist], [PartitionNotExist],
// [InvalidArgument].
func (t *Tables) LeadBucket(
	ctx context.Context, node int32, nodeEpoch int64, b BucketID, coordinatorEpoch int64,
) (leaderEpoch int64, err error) {
	done, err := t.log.Do(ctx, LeadBucket{Node: node, NodeEpoch: nodeEpoch, Bucket: b, CoordinatorEpoch: coordinatorEpoch})
	return int64(done.ID), err
}
