package tableclient

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
)

// Lookup returns the current rows of a primary-key table that match keys, whose columns are the primary key or its
// first columns. Keys without a row are left out. Rows are grouped by bucket, and in the order of the keys within each.
// It sees every write that was acknowledged before it.
func (c *Client) Lookup(ctx context.Context, name string, keys arrow.RecordBatch) (rows arrow.RecordBatch, err error) {
	if schema := arrowcast.PlainSchema(keys.Schema()); !schema.Equal(keys.Schema()) {
		converter, err := arrowcast.ByName(keys.Schema(), schema)
		if err == nil {
			keys, err = converter.Convert(keys)
		}
		if err != nil {
			return nil, invalid(err.Error())
		}
		defer keys.Release()
	}
	err = retry(ctx, DefaultRetryTimeout, func() error {
		_, err := c.anyNode(ctx, func(conn *flightrpc.Conn) (err error) {
			rows, err = conn.Lookup(ctx, flightrpc.Lookup{Op: flightrpc.OpLookup, Path: []string{name}}, keys, 0)
			return err
		})
		return err
	})
	return rows, err
}
