package tableclient

import (
	"context"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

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
	described, err := c.described(ctx, protocol.ActionDescribeTable, flightrpc.DescribeTable{Named: named, MaxBuckets: flightrpc.BriefBuckets})
	if isUnknown(err, `field "max_buckets"`) { // a server before 0.9.0
		return c.described(ctx, protocol.ActionDescribeTable, named)
	}
	return described, err
}

// findPartitions returns at least the buckets of those partitions that exist. It takes up to [protocol.MaxPartitionKeys] keys.
// isAll means that it has returned all buckets of the table.
func (c *Client) findPartitions(ctx context.Context, table *protocol.Table, keys []string) (_ []protocol.Placement, isAll bool, _ error) {
	var found flightrpc.FoundPartitions
	from, err := c.action(ctx, flightrpc.ActionFindPartitions, flightrpc.FindPartitions{Table: table.ID, Keys: keys}, &found)
	if isUnknown(err, "action") { // a node before 0.9.0, during an upgrade
		whole, err := c.DescribeTable(ctx, table.Name)
		if err != nil {
			return nil, false, err
		}
		if whole.ID != table.ID {
			return nil, false, errOtherTable(table, whole)
		}
		return whole.Buckets, true, nil
	}
	for _, p := range found.Buckets {
		c.learn(p.Bucket, p.Leader, from)
	}
	return found.Buckets, false, err
}

// DescribeBuckets is [Client.DescribeBucket] for many buckets, with one call for a thousand of them. It fails if any of them does.
func (c *Client) DescribeBuckets(ctx context.Context, buckets []protocol.Bucket) ([]protocol.BucketState, error) {
	states := make([]protocol.BucketState, 0, len(buckets))
	for page := range slices.Chunk(buckets, flightrpc.MaxDescribedBuckets) {
		result, err := retriedResult[flightrpc.BucketStates](ctx, c, flightrpc.ActionDescribeBuckets, flightrpc.DescribeBuckets{Buckets: page})
		if isUnknown(err, "action") { // a server before 0.9.0
			return c.describeEachBucket(ctx, buckets)
		}
		if err != nil {
			return nil, err
		}
		for _, state := range result.States {
			states = append(states, *state)
		}
	}
	return states, nil
}

func (c *Client) describeEachBucket(ctx context.Context, buckets []protocol.Bucket) ([]protocol.BucketState, error) {
	const concurrentCalls = 16
	states := make([]protocol.BucketState, len(buckets))
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(concurrentCalls)
	for i, bucket := range buckets {
		calls.Go(func() (err error) {
			states[i], err = c.DescribeBucket(ctx, bucket)
			return err
		})
	}
	if err := calls.Wait(); err != nil {
		return nil, err
	}
	return states, nil
}

// isUnknown recognises how an earlier release refuses an action or a field.
func isUnknown(err error, what string) bool {
	return status.Code(err) == codes.InvalidArgument && strings.Contains(err.Error(), "unknown "+what)
}
