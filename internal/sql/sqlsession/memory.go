package sqlsession

import (
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
)

// Memory bounds the bytes that all connections hold. A nil budget is no bound. Package sqlwrite reserves the rows of writes itself.
//
// A session can wait for one budget while it holds some of another, so every wait has a deadline.
type Memory struct {
	// Connections is for those that have logged in, and Statements for what they have prepared or bound.
	Connections, Statements *budget.Budget
	// Messages is for large messages while they are handled, and Results for the queries that are being read.
	Messages, Results *budget.Budget
}

const (
	// connectionBytes covers the buffers and the stack of an idle connection, and includedBytes of its statements.
	connectionBytes, includedBytes = 64 << 10, 16 << 10
	// Messages and results up to these sizes need no reservation, so they never wait.
	smallMessageBytes, smallResultBytes = 16 << 10, 128 << 10
	// resultBytes covers what a scan has read ahead, and the batches that are being sent.
	resultBytes = 8 << 20

	// Idle sessions may keep connections and statements for good, so those are soon refused.
	connectionWait, statementWait = time.Second, 10 * time.Second
	messageWait, resultWait       = 5 * time.Minute, time.Minute
)

var (
	errTooManyConnections = errorf("53300", "too many connections for the server's memory-limit")
	errNoStatementMemory  = errorf("53200", "the prepared statements of all sessions have used up their memory; deallocate some, or raise memory-limit")
	errNoMessageMemory    = errorf("53200", "other long statements have held the server's memory for %s; run fewer at once, or raise memory-limit", messageWait)
	errNoResultMemory     = errorf("53200", "other results have held the server's memory for %s; read or close their cursors, or raise memory-limit", resultWait)
)

// reservation is some bytes of a budget, which may be nil. It is not safe for concurrent use.
type reservation struct {
	budget *budget.Budget
	bytes  int64
}

// grow waits until it has some bytes, or the whole budget if that is less. It fails with refusal if that takes too long.
func (r *reservation) grow(ctx context.Context, bytes int64, wait time.Duration, refusal error) error {
	if r.budget == nil || r.budget.Share(bytes) <= r.bytes {
		return nil
	}
	bytes = r.budget.Share(bytes)
	ctx, cancel := context.WithTimeoutCause(ctx, wait, refusal)
	defer cancel()
	if err := r.budget.Acquire(ctx, bytes-r.bytes); err != nil {
		return err
	}
	r.bytes = bytes
	return nil
}

// shrink releases all but some bytes.
func (r *reservation) shrink(bytes int64) {
	if bytes < r.bytes {
		r.budget.Release(r.bytes - bytes)
		r.bytes = bytes
	}
}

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

// keptBytes returns what the session's statements and portals need of [Memory.Statements], with some more bytes.
func (c *session) keptBytes(more int) int64 {
	bytes := c.statementBytes + c.batch.bytes + more - includedBytes
	for _, p := range c.portals {
		bytes += p.bytes
	}
	return int64(max(bytes, 0))
}

// keep reserves the memory for another statement or portal. A small one without a name replaces the last, and is never refused.
func (c *session) keep(name string, bytes int) error {
	if name == "" && bytes <= includedBytes {
		return nil
	}
	return c.kept.grow(c.life, c.keptBytes(bytes), statementWait, errNoStatementMemory)
}

// reserve waits for the memory of a result that may be large.
func (r *rows) reserve() error {
	return r.memory.grow(r.call.ctx, resultBytes, resultWait, errNoResultMemory)
}

// releaseIfSmall frees that memory once the query has ended, and little of its result is left.
func (r *rows) releaseIfSmall() {
	if r.next == nil && r.memory.bytes > 0 && isSmall(r.batches...) {
		r.memory.shrink(0)
	}
}

func isSmall(batches ...arrow.RecordBatch) bool { return sizeOf(batches) <= smallResultBytes }

func sizeOf(batches []arrow.RecordBatch) (size uint64) {
	for _, batch := range batches {
		for _, column := range batch.Columns() {
			size += column.Data().SizeInBytes()
		}
	}
	return size
}
