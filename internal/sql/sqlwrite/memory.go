package sqlwrite

import (
	"cmp"
	"context"
	"io"
	"math"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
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
	// lockedMemoryWait replaces that under a table's lock.
	lockedMemoryWait = 100 * time.Millisecond
	// A COPY releases its memory once it has waited for its client for maxSilence at a stretch, or for maxClientWait in all.
	maxSilence, maxClientWait = 250 * time.Millisecond, 5 * time.Second
)

// Memory bounds the bytes of the running statements that write. The zero value is no bound.
type Memory struct {
	// A statement that holds some of Rows may wait for LargeRows, but not the other way round.
	Rows, LargeRows *budget.Budget
}

// reservation is the memory of one statement, through all its attempts.
type reservation struct {
	budgets Memory
	// rows and large are the bytes that it holds of each budget.
	rows, large int64
	// covered is the most bytes of rows that it was asked for since its last release, and peak the most that it was ever asked for.
	covered, peak int64
	// lockedTable is set while the statement has locked a table before its read. It then keeps its memory, and hardly waits for more.
	lockedTable *tablecatalog.Table
}

// cover waits until the statement may hold some bytes of rows. Under a lock it soon gives up with a conflict, and the next attempt
// takes that memory first.
func (r *reservation) cover(ctx context.Context, bytes int64) error {
	if bytes <= r.allowance() {
		return nil
	}
	r.peak = max(r.peak, bytes)
	if r.lockedTable != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, lockedMemoryWait, conflict(r.lockedTable))
		defer cancel()
	}
	var err error
	if r.rows == 0 && r.budgets.Rows != nil {
		r.rows, err = acquire(ctx, r.budgets.Rows, statementBytes)
	}
	if err == nil && bytes > largeRowsBytes && r.budgets.LargeRows != nil {
		r.large, err = acquire(ctx, r.budgets.LargeRows, largeStatementBytes)
	}
	if err == nil {
		r.covered = bytes
	}
	return err
}

// allowance returns the bytes of rows that the statement may hold without reserving more.
func (r *reservation) allowance() int64 {
	switch {
	case r.covered > largeRowsBytes:
		return math.MaxInt64
	case r.covered > smallRowsBytes:
		return largeRowsBytes
	}
	return smallRowsBytes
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

// release keeps nothing, since statements that each held a part of their share could wait for each other. It does nothing while
// the memory is kept for a lock.
func (r *reservation) release() {
	if r.lockedTable != nil {
		return
	}
	r.covered = 0
	if r.large > 0 {
		r.budgets.LargeRows.Release(r.large)
		r.large = 0
	}
	if r.rows > 0 {
		r.budgets.Rows.Release(r.rows)
		r.rows = 0
	}
}

// releaseKept also releases memory that is kept for a lock.
func (r *reservation) releaseKept() {
	r.lockedTable = nil
	r.release()
}

// reservingReader makes a COPY reserve the memory for a long row while that is being read, and release its memory while it waits
// for its client. That client may itself be waiting for another COPY, which needs the memory.
type reservingReader struct {
	data   io.Reader
	ctx    context.Context
	memory *reservation
	// flush stores the complete rows and frees their buffers. It runs in another goroutine, but only while Read waits.
	flush func() error
	// rowBytes is what was read since the caller last set it to 0.
	rowBytes int64
	// err is the error of flush. The caller must not go on after it.
	err error

	waited   time.Duration // since the memory was reserved
	timer    *time.Timer
	released chan struct{}
}

func (r *reservingReader) Read(buffer []byte) (n int, err error) {
	if r.err != nil {
		return 0, r.err
	}
	if err := r.memory.cover(r.ctx, r.rowBytes); err != nil {
		return 0, err
	}
	if r.memory.rows > 0 && r.rowBytes <= largeRowsBytes {
		n, err = r.readOrRelease(buffer)
	} else {
		n, err = r.data.Read(buffer)
	}
	r.rowBytes += int64(n)
	return n, cmp.Or(r.err, err)
}

func (r *reservingReader) readOrRelease(buffer []byte) (int, error) {
	began := time.Now()
	patience := min(maxSilence, maxClientWait-r.waited)
	if r.timer == nil {
		r.released = make(chan struct{}, 1)
		r.timer = time.AfterFunc(patience, r.release)
	} else {
		r.timer.Reset(patience)
	}
	n, err := r.data.Read(buffer)
	if r.timer.Stop() {
		r.waited += time.Since(began)
	} else {
		<-r.released
		r.waited = 0
	}
	return n, err
}

func (r *reservingReader) release() {
	r.err = r.flush()
	r.memory.release()
	r.released <- struct{}{}
}
