package pgserver

import (
	"context"
	"io"
	"slices"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlsession"
)

// BeginCopyIn implements [sqlsession.Client]. After an error, the connection skips the data that the client still sends.
func (c *connection) BeginCopyIn(ctx context.Context, columns int, isBinary bool) io.Reader {
	var format byte
	if isBinary {
		format = pgproto3.BinaryFormat
	}
	c.wire.send(&pgproto3.CopyInResponse{OverallFormat: format, ColumnFormatCodes: slices.Repeat([]uint16{uint16(format)}, columns)})
	return &copyInput{connection: c, ctx: ctx, err: c.wire.flush()}
}

// copyInput reads the client's data straight from the connection, so a message of any size takes no memory. As in PostgreSQL, a
// cancellation takes effect when more data arrives.
type copyInput struct {
	connection *connection
	ctx        context.Context
	err        error
}

// Read returns [io.EOF] only if the client says that the data is complete.
func (in *copyInput) Read(buffer []byte) (n int, _ error) {
	c := in.connection
	c.wire.unwatch()
	for c.unreadCopyBytes == 0 && in.err == nil {
		in.err = in.nextMessage()
	}
	if in.err == nil {
		var err error
		n, err = c.wire.reader.Read(buffer[:min(len(buffer), c.unreadCopyBytes)])
		c.unreadCopyBytes -= n
		if err != nil {
			in.err = in.broken(err)
		}
	}
	if !c.isOutOfStep {
		c.wire.watch(c.end)
	}
	if in.ctx.Err() != nil && !c.isOutOfStep {
		in.err = tableservice.Errorf(tableservice.Canceled, "%v", context.Cause(in.ctx))
	}
	return n, in.err
}

func (in *copyInput) broken(cause error) error {
	in.connection.isOutOfStep = true
	return tableservice.Errorf(tableservice.Aborted, "the data of COPY cannot be read: %v", receiveError(cause))
}

func (in *copyInput) nextMessage() error {
	w := &in.connection.wire
	kind, size, err := w.next()
	if err != nil {
		return in.broken(err)
	}
	if kind == 'd' && size >= 0 {
		in.connection.unreadCopyBytes = size
		return w.skip(0) // the header, which was read ahead
	}
	if size > smallMessageBytes { // for which no memory is reserved
		return in.broken(sqlsession.Errorf("08P01", "a message of the kind %q and %d bytes came during COPY", kind, size))
	}
	message, err := w.receive()
	if err != nil {
		return in.broken(err)
	}
	switch m := message.(type) {
	case *pgproto3.CopyDone:
		return io.EOF
	case *pgproto3.CopyFail:
		return tableservice.Errorf(tableservice.Canceled, "COPY from stdin failed: %.200s", m.Message)
	case *pgproto3.Flush, *pgproto3.Sync: // drivers send them before they know that the statement is a COPY
		return nil
	}
	in.connection.isOutOfStep = true
	return tableservice.Errorf(tableservice.Aborted, "the message %T came during COPY", message)
}
