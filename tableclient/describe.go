package tableclient

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// DescribeTableBriefly is [Client.DescribeTable] at a cost that does not grow with the table. Buckets may have only those of the newest
// partitions, and is empty only if the table has no partition yet.
func (c *Client) DescribeTableBriefly(ctx context.Context, name string) (*protocol.Table, error) {
	described, err := c.describeBriefly(ctx, name)
	return described.Table, err
}

func (c *Client) describeBriefly(ctx context.Context, name string) (flightrpc.DescribedTable, error) {
	named := protocol.Named{Name: name}
	return c.described(ctx, flightrpc.ActionDescribeTable, flightrpc.DescribeTable{Named: named, MaxBuckets: flightrpc.BriefBuckets})
}

// findPartitions returns at least the buckets of those partitions that exist. It takes up to [flightrpc.MaxPartitionKeys] keys.
func (c *Client) findPartitions(ctx context.Context, table *protocol.Table, keys []string) ([]protocol.Placement, error) {
	var found flightrpc.FoundPartitions
	from, err := c.action(ctx, flightrpc.ActionFindPartitions, flightrpc.FindPartitions{Table: table.ID, Keys: keys}, &found)
	for _, p := range found.Buckets {
		c.learn(p.Bucket, p.Leader, from)
	}
	return found.Buckets, err
}

// DescribeBuckets is [Client.DescribeBucket] for many buckets, with one call for a thousand of them. It fails if any of them does.
func (c *Client) DescribeBuckets(ctx context.Context, buckets []protocol.Bucket) ([]protocol.BucketState, error) {
	states := make([]protocol.BucketState, 0, len(buckets))
	for page := range slices.Chunk(buckets, flightrpc.MaxDescribedBuckets) {
		result, err := retriedResult[flightrpc.BucketStates](ctx, c, flightrpc.ActionDescribeBuckets, flightrpc.DescribeBuckets{Buckets: page})
		if err != nil {
			return nil, err
		}
		for _, state := range result.States {
			states = append(states, *state)
		}
	}
	return states, nil
}
