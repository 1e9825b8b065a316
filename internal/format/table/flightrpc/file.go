package flightrpc

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// ReadFile fills p, which has the ticket's length, with a range of a lake's file.
func (c *Conn) ReadFile(ctx context.Context, ticket ReadFile, p []byte) error {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	stream, err := c.flight.DoGet(c.withIndex(ctx), &flight.Ticket{Ticket: JSON(ticket)})
	if err != nil {
		return err
	}
	parts, err := flight.NewRecordReader(stream)
	if err != nil {
		return err
	}
	defer parts.Release()
	for len(p) > 0 && parts.Next() {
		if part, isBinary := parts.RecordBatch().Column(0).(*array.Binary); isBinary {
			p = p[copy(p, part.ValueBytes()):]
		}
	}
	if err := parts.Err(); err != nil || len(p) == 0 {
		return err
	}
	return status.Errorf(codes.Internal, "the range of %.200q lacks %d bytes", ticket.File, len(p))
}
