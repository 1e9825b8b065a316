package pgserver

import (
	"context"
	"io"
	"slices"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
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
	request.Begin = func(columns int) io.Reader {
		var format byte
		if request.IsBinary {
			format = pgproto3.BinaryFormat
		}
		c.wire.send(&pgproto3.CopyInResponse{OverallFormat: format, ColumnFormatCodes: slices.Repeat([]uint16{uint16(format)}, columns)})
		return &copyInput{session: c, ctx: on.ctx, err: c.wire.flush()}
	}
	err = c.work(on, func() (err error) {
		count, err = c.server.o.SQL.Writes().Copy(on.ctx, request, c.writeSession(on.ctx))
		return err
	})
	return count, err
}

// copyInput reads the client's data. As in PostgreSQL, a cancellation takes effect when the next message arrives.
type copyInput struct {
	session *session
	ctx     context.Context
	data    []byte // valid until the next message is received
	err     error
}

func (in *copyInput) Read(buffer []byte) (int, error) {
	for len(in.data) == 0 {
		if in.err != nil {
			return 0, in.err
		}
		in.data, in.err = in.receive()
	}
	n := copy(buffer, in.data)
	in.data = in.data[n:]
	return n, nil
}

// receive returns [io.EOF] only if the client says that the data is complete.
func (in *copyInput) receive() ([]byte, error) {
	c := in.session
	c.wire.unwatch()
	message, err := c.wire.messages.Receive()
	if err != nil {
		c.isOutOfStep = true
		return nil, tableservice.Errorf(tableservice.Aborted, "the data of COPY cannot be read: %v", receiveError(err))
	}
	c.wire.watch(c.end)
	if in.ctx.Err() != nil {
		return nil, tableservice.Errorf(tableservice.Canceled, "%v", context.Cause(in.ctx))
	}
	switch m := message.(type) {
	case *pgproto3.CopyData:
		return m.Data, nil
	case *pgproto3.CopyDone:
		return nil, io.EOF
	case *pgproto3.CopyFail:
		return nil, tableservice.Errorf(tableservice.Canceled, "COPY from stdin failed: %.200s", m.Message)
	case *pgproto3.Flush, *pgproto3.Sync: // drivers send them before they know that the statement is a COPY
		return nil, nil
	}
	c.isOutOfStep = true
	return nil, tableservice.Errorf(tableservice.Aborted, "the message %T came during COPY", message)
}
