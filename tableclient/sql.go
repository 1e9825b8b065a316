package tableclient

import (
	"context"
	"errors"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
)

// Query runs SQL on the server, as Flight SQL does. The statement runs until its last row is read or ctx ends. Check the reader's
// Err after the last row.
//
// INSERT, DELETE and CREATE TABLE AS give one row with the column count, once the change is durable. They are never repeated.
func (c *Client) Query(ctx context.Context, sql string) (array.RecordReader, error) {
	var rows *flight.Reader
	var writer *flightrpc.Conn
	_, err := c.anyNode(ctx, func(conn *flightrpc.Conn) (err error) {
		rows, err = query(ctx, conn, sql, false)
		if status.Code(err) == codes.FailedPrecondition && status.Convert(err).Message() == flightrpc.ReadOnlyMessage {
			writer = conn
			return nil
		}
		return err
	})
	if writer != nil {
		rows, err = query(ctx, writer, sql, true)
		if status.Code(err) == codes.Unavailable {
			err = fmt.Errorf("%w; the statement may have changed rows", err)
		}
	}
	if err != nil {
		return nil, err
	}
	return queryReader{rows}, nil
}

func query(ctx context.Context, conn *flightrpc.Conn, sql string, mayWrite bool) (*flight.Reader, error) {
	stream, err := conn.Query(ctx, sql, mayWrite)
	if err != nil {
		return nil, serverError(err)
	}
	rows, err := flight.NewRecordReader(warningStream{ctx: ctx, stream: stream})
	return rows, serverError(err)
}

type queryReader struct{ *flight.Reader }

// Next implements [array.RecordReader]. It skips a batch that only carries warnings.
func (r queryReader) Next() bool {
	for r.Reader.Next() {
		if r.RecordBatch().NumRows() > 0 || len(r.LatestAppMetadata()) == 0 {
			return true
		}
	}
	return false
}

// Err implements [array.RecordReader].
func (r queryReader) Err() error { return serverError(r.Reader.Err()) }

// serverError removes the words that arrow-go puts around an error of the server.
func serverError(err error) error {
	var cause interface{ GRPCStatus() *status.Status }
	if errors.As(err, &cause) {
		return statusError{cause.GRPCStatus()}
	}
	return err
}
