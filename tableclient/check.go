package tableclient

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// CheckRows returns the error that [Client.CreateTable] and a first write of rows would give, other than that the table exists.
// It creates and stores nothing. A server before release 0.3.0 fails with the code Unimplemented.
func (c *Client) CheckRows(ctx context.Context, name string, schema *arrow.Schema, options protocol.Options, rows arrow.RecordBatch) error {
	const maxBytes = protocol.MaxMessageBytes / 4
	messages, err := arrowbatch.Split(rows, maxBytes, arrowbatch.MaxValues)
	if err != nil {
		return invalid(err.Error())
	}
	table := protocol.CreateTable{Named: protocol.Named{Name: name}, Schema: protocol.Schema{Schema: schema}, Options: options}
	_, err = c.anyNode(ctx, func(conn *flightrpc.Conn) error {
		stream, err := conn.Put(ctx, protocol.CheckRows{Op: protocol.OpCheckRows, CreateTable: table}, rows.Schema())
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
	if status.Code(err) == codes.InvalidArgument && err.Error() == `bad JSON document: json: unknown field "name"` {
		return plain(status.Error(codes.Unimplemented, "checking rows needs a server of release 0.3.0"))
	}
	return err
}
