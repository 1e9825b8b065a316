package sqlsession

import (
	"context"
	"io"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
)

// Client is the connection of a session, which encodes its answers. The session calls it only from within its own methods.
type Client interface {
	// Notice sends a message whose severity is WARNING or NOTICE, with its SQLSTATE.
	Notice(severity, code, message string)
	// Setting reports the new value of a setting.
	Setting(name, value string)

	// DescribeParameters sends the OID of each.
	DescribeParameters(oids []uint32)
	// DescribeRows announces the columns of a result. With nil, it says that there is no result.
	DescribeRows(columns []Column)
	// SendRows is the [RowSink] of queries.
	SendRows(columns []pgtypes.Encoder, from, to int, admit func(bytes int) error) error
	// Complete ends the answer to a statement with a tag such as "SELECT 1", or with "" if the statement is empty.
	Complete(tag string)
	// Suspend ends an answer that has as many rows as were asked for.
	Suspend()
	// EndStatement follows each statement of a simple query. Its error ends that query.
	EndStatement() error
	// Unsent returns the bytes of the answers that are not sent yet.
	Unsent() int

	// BeginCopyIn asks for the data of COPY FROM. The reader returns [io.EOF] only if the client says that the data is complete.
	BeginCopyIn(ctx context.Context, columns int, isBinary bool) io.Reader
	// BeginCopyOut begins the answer to COPY TO. end follows the last row, unless the statement fails.
	BeginCopyOut(format CopyFormat, schema *arrow.Schema) (rows RowSink, end func())

	// Watch and Unwatch enclose work during which the loss of the client must end the session's context.
	Watch()
	Unwatch()
	// BeginWrite comes before a statement changes a table. A stopping server then lets the session end its transaction.
	BeginWrite()
}

// Column describes a column of a result.
type Column struct {
	Name     string
	Type     pgtypes.Type
	IsBinary bool
}

// RowSink sends the rows from one index up to another. Before it sends some bytes, it calls admit, and fails with its error.
type RowSink func(columns []pgtypes.Encoder, from, to int, admit func(bytes int) error) error
