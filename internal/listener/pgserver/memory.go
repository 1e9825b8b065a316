package pgserver

import (
	"time"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/sql/sqlsession"
)

// Memory bounds the bytes that all connections hold. A nil budget is no bound. Sessions reserve their statements and results themselves.
type Memory struct {
	// Connections is for the clients that have logged in, and Messages for large messages while they are handled.
	Connections, Messages *budget.Budget
}

const (
	// connectionBytes covers the buffers and the stack of an idle connection, and a few small statements of its session.
	connectionBytes = 64 << 10
	// A message up to smallMessageBytes needs no reservation, so it never waits.
	smallMessageBytes = 16 << 10
	// Idle clients may keep their connections for good, so a new one is soon refused.
	connectionWait, messageWait = time.Second, 5 * time.Minute
)

var (
	errTooManyConnections = sqlsession.Errorf("53300", "too many connections for the server's memory-limit")
	errNoMessageMemory    = sqlsession.Errorf("53200", "other long statements have held the server's memory for %s; run fewer at once, or raise memory-limit", messageWait)
)

// messageCost estimates the memory for handling a message: its buffer, its text and values, the rows that are made of them, and the
// tokens of a statement.
func messageCost(kind byte, size int) int64 {
	const copies, tokenFactor = 5, 40
	cost := copies * size
	if kind == 'Q' || kind == 'P' {
		cost += tokenFactor * min(size, filter.MaxBytes)
	}
	return int64(cost)
}
