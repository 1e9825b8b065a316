package flightrpc

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"
)

// ReadOnlyMessage is the text of the error for a statement that writes, in a call that may not.
const ReadOnlyMessage = "the statement writes, and this call may only read"

// Query starts a statement of Flight SQL, which ends with ctx. It makes the ticket itself, which saves planning the statement twice.
// A call that may write must not be repeated.
func (c *Conn) Query(ctx context.Context, sql string, mayWrite bool) (flight.DataStreamReader, error) {
	ticket, err := flightsql.CreateStatementQueryTicket(JSON(map[string]any{"query": sql, "may_write": mayWrite}))
	if err != nil {
		return nil, err
	}
	return c.flight.DoGet(c.withIndex(ctx), &flight.Ticket{Ticket: ticket})
}
