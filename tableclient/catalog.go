package tableclient

import (
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// CreateDatabase creates an empty database.
func (c *Client) CreateDatabase(ctx context.Context, name string) error {
	_, err := c.action(ctx, flightrpc.ActionCreateDatabase, protocol.Named{Name: name}, nil)
	return err
}

// DropDatabase removes a database that has no tables.
func (c *Client) DropDatabase(ctx context.Context, name string) error {
	_, err := c.action(ctx, flightrpc.ActionDropDatabase, protocol.Named{Name: name}, nil)
	return err
}

// ListDatabases returns the names of the databases in order.
func (c *Client) ListDatabases(ctx context.Context) ([]string, error) {
	var result flightrpc.Names
	_, err := c.action(ctx, flightrpc.ActionListDatabases, struct{}{}, &result)
	return result.Names, err
}

// ListTables returns the full names of a database's tables in order. The empty name lists all tables but no topics.
func (c *Client) ListTables(ctx context.Context, database string) ([]string, error) {
	var result flightrpc.Names
	_, err := c.action(ctx, flightrpc.ActionListTables, flightrpc.ListTables{Database: database}, &result)
	return result.Names, err
}

// CreateTable creates a table, and its database if needed. Encoded columns get their plain type.
func (c *Client) CreateTable(ctx context.Context, name string, schema *arrow.Schema, options protocol.Options) (*protocol.Table, error) {
	return c.table(ctx, flightrpc.ActionCreateTable,
		protocol.CreateTable{Name: name, Schema: protocol.Schema{Schema: schema}, Options: options})
}

// DescribeTable returns the options, schemas and buckets of a table or topic.
func (c *Client) DescribeTable(ctx context.Context, name string) (*protocol.Table, error) {
	return c.table(ctx, flightrpc.ActionDescribeTable, protocol.Named{Name: name})
}

// DescribeTables is [Client.DescribeTable] for all tables that [Client.ListTables] names, with one call for thousands of them.
func (c *Client) DescribeTables(ctx context.Context, database string) (tables []*protocol.Table, _ error) {
	for request := (flightrpc.DescribeTables{Database: database}); ; {
		page, err := actionResult[flightrpc.DescribedTables](ctx, c, flightrpc.ActionDescribeTables, request)
		if err != nil {
			return nil, err
		}
		tables = append(tables, page.Tables...)
		if page.Next == "" {
			return tables, nil
		}
		request.After = page.Next
	}
}

// AlterTable changes a table's columns or options. No stored row is rewritten.
func (c *Client) AlterTable(ctx context.Context, name string, change protocol.Alteration) (*protocol.Table, error) {
	return c.table(ctx, flightrpc.ActionAlterTable, flightrpc.AlterTable{Name: name, Alteration: change})
}

func (c *Client) table(ctx context.Context, action string, body any) (*protocol.Table, error) {
	described, err := c.described(ctx, action, body)
	return described.Table, err
}

func (c *Client) described(ctx context.Context, action string, body any) (flightrpc.DescribedTable, error) {
	described := flightrpc.DescribedTable{Table: &protocol.Table{}}
	from, err := c.action(ctx, action, body, &described)
	if err != nil {
		return flightrpc.DescribedTable{}, err
	}
	for _, p := range described.Buckets {
		c.learn(p.Bucket, p.Leader, from)
	}
	return described, nil
}

// DropTable removes a table and its rows.
func (c *Client) DropTable(ctx context.Context, name string) error {
	_, err := c.action(ctx, flightrpc.ActionDropTable, protocol.Named{Name: name}, nil)
	return err
}

// CheckRemoval fails as an action that removes rows of a table would, and changes nothing.
func (c *Client) CheckRemoval(ctx context.Context, body protocol.CheckRemoval) (result protocol.Removal, err error) {
	_, err = c.action(ctx, flightrpc.ActionCheckRemoval, body, &result)
	return result, err
}

// DropPartition removes the partition with a [protocol.Placement.PartitionKey], and its rows.
func (c *Client) DropPartition(ctx context.Context, name, key string) error {
	_, err := c.action(ctx, flightrpc.ActionDropPartition, flightrpc.NamedPartition{Name: name, Key: key}, nil)
	return err
}

// DescribeBucket returns the offsets and size of a bucket.
func (c *Client) DescribeBucket(ctx context.Context, bucket protocol.Bucket) (state protocol.BucketState, err error) {
	err = c.bucketAction(ctx, bucket, flightrpc.ActionDescribeBucket, flightrpc.OnBucket{Bucket: bucket}, &state)
	return state, err
}

// Trim deletes the rows of a bucket's log below an offset. The current rows of a primary-key table stay.
func (c *Client) Trim(ctx context.Context, bucket protocol.Bucket, offset int64) (state protocol.BucketState, err error) {
	err = c.bucketAction(ctx, bucket, flightrpc.ActionTrim, flightrpc.Trim{Bucket: bucket, Offset: offset}, &state)
	return state, err
}

// OffsetForTime returns the first offset committed at or after a time that is not in the future, or the high watermark.
func (c *Client) OffsetForTime(ctx context.Context, bucket protocol.Bucket, at time.Time) (int64, error) {
	var result flightrpc.Offset
	err := c.bucketAction(ctx, bucket, flightrpc.ActionListOffsets, flightrpc.ListOffsets{
		Bucket: bucket, Spec: flightrpc.OffsetSpec{Kind: "timestamp", Timestamp: new(at.UnixMilli())},
	}, &result)
	return result.Offset, err
}

func (c *Client) bucketAction(ctx context.Context, bucket protocol.Bucket, name string, body, result any) error {
	return retry(ctx, DefaultRetryTimeout, func() error {
		return c.onLeader(ctx, bucket, func(conn *flightrpc.Conn) error { return conn.Action(ctx, name, body, result) })
	})
}
