package tableclient

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// CheckRows returns the error that [Client.CreateTable] and a first write of rows would give, other than that the table exists.
// It creates and stores nothing.
func (c *Client) CheckRows(ctx context.Context, name string, schema *arrow.Schema, options protocol.Options, rows arrow.RecordBatch) error {
	const maxBytes = protocol.MaxMessageBytes / 4
	messages, err := arrowbatch.Split(rows, maxBytes, arrowbatch.MaxValues)
	if err != nil {
		return invalid(err.Error())
	}
	table := protocol.CreateTable{Name: name, Schema: protocol.Schema{Schema: schema}, Options: options}
	_, err = c.anyNode(ctx, func(conn *flightrpc.Conn) error {
		stream, err := conn.Put(ctx, flightrpc.CheckRows{Op: flightrpc.OpCheckRows, CreateTable: table}, rows.Schema())
		if err != nil {
			return err
		}
		defer stream.Finish()
		for _, m := range messages {
			stream.Send(flightrpc.BatchFrame(m, nil))
			if _, err := stream.Ack(); err != nil {
				return err
			}
		}
		return nil
	})
	return err
}
