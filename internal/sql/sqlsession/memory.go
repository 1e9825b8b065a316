package sqlsession

import (
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/budget"
)

const (
	// includedBytes of a session's statements need no reservation, since the memory of its connection covers them.
	includedBytes = 16 << 10
	// A result up to smallResultBytes needs no reservation either, so it never waits.
	smallResultBytes = 128 << 10
	// resultBytes covers what a scan has read ahead, and the batches that are being sent.
	resultBytes = 8 << 20

	// Idle sessions may keep their statements for good, so a new one is soon refused.
	statementWait, resultWait = 10 * time.Second, time.Minute
)

var (
	errNoStatementMemory = Errorf("53200", "the prepared statements of all sessions have used up their memory; deallocate some, or raise memory-limit")
	errNoResultMemory    = Errorf("53200", "other results have held the server's memory for %s; read or close their cursors, or raise memory-limit", resultWait)
)

// Reservation is some bytes of a budget, which may be nil. It is not safe for concurrent use.
type Reservation struct {
	Budget *budget.Budget
	bytes  int64
}

// Grow waits until it has some bytes, or the whole budget if that is less. It fails with refusal if that takes too long.
func (r *Reservation) Grow(ctx context.Context, bytes int64, wait time.Duration, refusal error) error {
	if r.Budget == nil || r.Budget.Share(bytes) <= r.bytes {
		return nil
	}
	bytes = r.Budget.Share(bytes)
	ctx, cancel := context.WithTimeoutCause(ctx, wait, refusal)
	defer cancel()
	if err := r.Budget.Acquire(ctx, bytes-r.bytes); err != nil {
		return err
	}
	r.bytes = bytes
	return nil
}

// Shrink releases all but some bytes.
func (r *Reservation) Shrink(bytes int64) {
	if bytes < r.bytes {
		r.Budget.Release(r.bytes - bytes)
		r.bytes = bytes
	}
}

// keptBytes returns what the session's statements, portals and held rows need of [Options.StatementMemory], with some more bytes.
func (c *Session) keptBytes(more int) int64 {
	bytes := c.statementBytes + c.batch.bytes + c.tx.heldBytes + more - includedBytes
	for _, p := range c.portals {
		bytes += p.bytes
	}
	return int64(max(bytes, 0))
}

// TrimMemory releases what the closed statements and portals had reserved. Call it before waiting for the next message.
func (c *Session) TrimMemory() { c.kept.Shrink(c.keptBytes(0)) }

// keep reserves the memory for another statement or portal. A small one without a name replaces the last, and is never refused.
func (c *Session) keep(name string, bytes int) error {
	if name == "" && bytes <= includedBytes {
		return nil
	}
	return c.kept.Grow(c.life, c.keptBytes(bytes), statementWait, errNoStatementMemory)
}

// reserve waits for the memory of a result that may be large.
func (r *rows) reserve() error {
	return r.memory.Grow(r.call.ctx, resultBytes, resultWait, errNoResultMemory)
}

// releaseIfSmall frees that memory once the query has ended, and little of its result is left.
func (r *rows) releaseIfSmall() {
	if r.next == nil && r.memory.bytes > 0 && isSmall(r.batches...) {
		r.memory.Shrink(0)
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
