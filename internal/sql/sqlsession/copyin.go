package sqlsession

import (
	"context"
	"io"
	"slices"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

func isFrom(t token) bool { return t.is("from") }

func (t tokens) isCopyFrom() bool {
	return t.begins("copy") && !t.at(1).is("(") && slices.ContainsFunc(t, isFrom)
}

// parseCopyFrom reads the statement after its first word.
func parseCopyFrom(t tokens) (request sqlwrite.Copy, _ error) {
	from := slices.IndexFunc(t, isFrom)
	options := t[from+1:]
	if !options.take("stdin") {
		return request, errCopyFile
	}
	f, err := parseCopyFormat(options)
	switch {
	case err != nil:
		return request, err
	case f.quotesAll:
		return request, errorf("0A000", "FORCE_QUOTE applies only to COPY TO")
	}
	format := sqlrows.Format{IsCSV: f.name == "csv", Delimiter: f.delimiter, Quote: f.quote, Escape: f.escape, Null: f.null}
	return sqlwrite.Copy{
		Into: t[:from].String(), Format: format, IsBinary: f.name == "binary", HasHeader: f.hasHeader, MatchesHeader: f.matchesHeader,
		ForceNull: f.forceNull, ForceNotNull: f.forceNotNull,
	}, nil
}

// copyIn runs COPY FROM. After an error, the session skips the data that the client still sends.
func (c *session) copyIn(t tokens) (count int64, _ error) {
	request, err := parseCopyFrom(t)
	if err != nil {
		return 0, err
	}
	on := c.newCall()
	defer on.cancel(nil)
	input := &copyInput{session: c, ctx: on.ctx}
	request.Begin = func(columns int) io.Reader {
		var format byte
		if request.IsBinary {
			format = pgproto3.BinaryFormat
		}
		c.wire.send(&pgproto3.CopyInResponse{OverallFormat: format, ColumnFormatCodes: slices.Repeat([]uint16{uint16(format)}, columns)})
		input.err = c.wire.flush()
		return input
	}
	err = c.work(on, func() (err error) {
		count, err = c.server.o.SQL.Writes().Copy(on.ctx, request, c.writeSession(on.ctx))
		return err
	})
	c.unreadCopyBytes = input.left
	return count, err
}

// copyInput reads the client's data straight from the connection, so a message of any size takes no memory. As in PostgreSQL, a
// cancellation takes effect when more data arrives.
type copyInput struct {
	session *session
	ctx     context.Context
	left    int // bytes of the current message
	err     error
}

// Read returns [io.EOF] only if the client says that the data is complete.
func (in *copyInput) Read(buffer []byte) (n int, _ error) {
	c := in.session
	c.wire.unwatch()
	for in.left == 0 && in.err == nil {
		in.err = in.nextMessage()
	}
	if in.err == nil {
		var err error
		n, err = c.wire.reader.Read(buffer[:min(len(buffer), in.left)])
		in.left -= n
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
	in.session.isOutOfStep = true
	return tableservice.Errorf(tableservice.Aborted, "the data of COPY cannot be read: %v", receiveError(cause))
}

func (in *copyInput) nextMessage() error {
	w := &in.session.wire
	kind, size, err := w.next()
	if err != nil {
		return in.broken(err)
	}
	if kind == 'd' && size >= 0 {
		in.left = size
		return w.skip(0) // the header, which was read ahead
	}
	if size > smallMessageBytes { // for which no memory is reserved
		return in.broken(errorf("08P01", "a message of the kind %q and %d bytes came during COPY", kind, size))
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
	in.session.isOutOfStep = true
	return tableservice.Errorf(tableservice.Aborted, "the message %T came during COPY", message)
}
