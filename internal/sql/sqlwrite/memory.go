package sqlwrite

import (
	"context"
	"io"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
)

// A statement reserves memory by the most bytes of rows that it has at once.
const (
	// Up to smallRowsBytes it needs none, so that it never waits behind long loads.
	smallRowsBytes = 64 << 10
	// statementBytes is for the copies that are made of a batch, and for what a load reads before it appends.
	statementBytes = 24 << 20
	// Above largeRowsBytes, which takes one large row, it needs largeStatementBytes more.
	largeRowsBytes      = 4 << 20
	largeStatementBytes = 64 << 20

	memoryWait = 5 * time.Minute
)

// Memory bounds the bytes of the running INSERT and COPY statements. The zero value is no bound.
type Memory struct {
	// A statement that holds some of Rows may wait for LargeRows, but not the other way round.
	Rows, LargeRows *budget.Budget
}

// reservation is the memory of one statement. It only grows.
type reservation struct {
	budgets     Memory
	rows, large int64
}

// cover waits until the statement may hold some bytes of rows.
func (r *reservation) cover(ctx context.Context, bytes int64) (err error) {
	if bytes > smallRowsBytes && r.rows == 0 && r.budgets.Rows != nil {
		r.rows, err = acquire(ctx, r.budgets.Rows, statementBytes)
	}
	if err == nil && bytes > largeRowsBytes && r.large == 0 && r.budgets.LargeRows != nil {
		r.large, err = acquire(ctx, r.budgets.LargeRows, largeStatementBytes)
	}
	return err
}

var errNoMemory = tableservice.Errorf(tableservice.Exhausted, "other statements have held the memory for writes for %s; run fewer at once, or raise memory-limit", memoryWait)

func acquire(ctx context.Context, b *budget.Budget, bytes int64) (held int64, _ error) {
	ctx, cancel := context.WithTimeoutCause(ctx, memoryWait, errNoMemory)
	defer cancel()
	if err := b.Acquire(ctx, b.Share(bytes)); err != nil {
		return 0, err
	}
	return b.Share(bytes), nil
}

func (r *reservation) release() {
	if r.large > 0 {
		r.budgets.LargeRows.Release(r.large)
	}
	if r.rows > 0 {
		r.budgets.Rows.Release(r.rows)
	}
	*r = reservation{}
}

// reservingReader makes a statement reserve the memory for a long row of COPY while that is being read.
type reservingReader struct {
	data  io.Reader
	write *atomicInsert
	// rowBytes is what was read since the caller last set it to 0.
	rowBytes int64
}

func (r *reservingReader) Read(buffer []byte) (int, error) {
	if err := r.write.memory.cover(r.write.ctx, r.rowBytes); err != nil {
		return 0, err
	}
	n, err := r.data.Read(buffer)
	r.rowBytes += int64(n)
	return n, err
}
