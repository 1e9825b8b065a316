package ingest

import (
	"context"
	"fmt"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

const (
	readBytes = 512 << 10
	// readReservation is the memory that is set aside for a read. One record batch that is larger exceeds it.
	readReservation = 2 << 20
	// recordOverhead is about what a round needs for a record beside its bytes.
	recordOverhead = 192
	// idleMs is how long a tail takes at most to tell of offsets that hold no committed record, such as an aborted transaction's.
	idleMs = 10_000
)

// chunk is the committed records of a partition below an offset, or a gap in them.
type chunk struct {
	from  *reader
	rows  arrow.RecordBatch
	next  int64
	gap   *gap  // in place of rows
	bytes int64 // taken from the budget
	// merged takes the place of rows in the chunks of a [merger], and may have records of any partition.
	merged []convert.Record
}

// gap is offsets that cannot be read. They get one row in the errors table.
type gap struct {
	first  int64
	reason error
	// skipped marks a single record that is too large. Any other gap was deleted before it was read.
	skipped bool
}

func (c chunk) isGap() bool { return c.gap != nil }

func (c chunk) count() int {
	if c.rows == nil {
		return len(c.merged)
	}
	return int(c.rows.NumRows())
}

// reader reads one partition. While it is behind, it reserves memory before each read. Once it has caught up it holds none, and tails.
type reader struct {
	worker    *worker
	input     input
	budget    budget
	queue     chan<- chunk
	partition int32
	stop      context.CancelFunc
	// rejected has the offsets that the errors table had ahead of the position. It is set before the first chunk is queued.
	rejected map[int64]bool

	next     int64
	reserved int64
}

// read queues chunks until it fails. It may be called again, and continues after them.
func (r *reader) read(ctx context.Context) error {
	defer r.budget.release(&r.reserved)
	err := r.prepare(ctx)
	for err == nil {
		err = r.skipGap(ctx, r.readSome(ctx))
	}
	return err
}

// prepare precedes the first read, and each one after a failure.
func (r *reader) prepare(ctx context.Context) error {
	if err := r.checkRewinds(ctx); err != nil {
		return err
	}
	// This also waits for the partition to have a leader, without holding memory that the others need.
	stored := r.worker.tracker.position(r.partition)
	if err := r.input.verify(ctx, r.partition, stored.Last, stored.Sum); err != nil {
		return err
	}
	if r.rejected == nil {
		rejected, err := r.worker.rejectedFrom(ctx, r.partition, r.next)
		if err != nil {
			return err
		}
		r.rejected = rejected
	}
	return nil
}

// skipGap queues a gap if that is the cause of a read's error, and otherwise returns the error.
func (r *reader) skipGap(ctx context.Context, err error) error {
	if offset, oversized := tableservice.OversizedAt(err); oversized {
		return r.skipOversized(ctx, offset, err)
	}
	if tableservice.KindOf(err) == tableservice.OutOfRange {
		return r.skipDeleted(ctx)
	}
	return err
}

// readSome reads one chunk, and if that is the last, tails until the reader falls behind again.
func (r *reader) readSome(ctx context.Context) error {
	if err := r.budget.acquire(ctx, readReservation); err != nil {
		return err
	}
	r.reserved = readReservation
	caughtUp, err := r.scan(ctx, flightrpc.Scan{Op: flightrpc.OpScan, MaxBytes: readBytes})
	r.budget.release(&r.reserved)
	if err != nil || !caughtUp {
		return err
	}
	r.worker.job.Report(readingPart(r.partition), nil)
	_, err = r.scan(ctx, flightrpc.Scan{Op: flightrpc.OpTail, MaxWaitMs: idleMs})
	return err
}

func (r *reader) scan(ctx context.Context, ticket flightrpc.Scan) (caughtUp bool, err error) {
	ticket.Offset = new(r.next)
	caughtUp = true
	part := readingPart(r.partition)
	checkRewinds := sync.OnceValue(func() error { return r.checkRewinds(ctx) }) // each scan may reach a new leader
	err = r.input.scan(ctx, r.partition, ticket, func(rows arrow.RecordBatch, b tableservice.Batch) (more bool, err error) {
		if err := checkRewinds(); err != nil {
			return false, err
		}
		r.worker.job.Report(part, nil)
		r.worker.tracker.sawEnd(r.partition, b.Info.HighWatermark)
		r.noteGap(b.Info)
		caughtUp, err = r.take(ctx, rows, b)
		return caughtUp, err
	})
	return caughtUp, err
}

// take queues a batch if there is memory for it, and reports whether the reader is then at the end of the partition.
func (r *reader) take(ctx context.Context, rows arrow.RecordBatch, b tableservice.Batch) (caughtUp bool, err error) {
	c := chunk{rows: rows, next: b.Info.LastOffset + 1}
	if c.next <= r.next {
		return true, nil
	}
	c.bytes = min(int64(b.Size())+b.Rows*recordOverhead, readReservation)
	if !r.reserve(c.bytes) {
		return false, nil
	}
	err = r.enqueue(ctx, c)
	return r.next >= b.Info.HighWatermark, err
}

// reserve takes bytes out of the reservation, and frees its rest. Without one it does not wait, because the batch is in memory meanwhile.
func (r *reader) reserve(bytes int64) bool {
	if r.reserved == 0 {
		return r.budget.tryAcquire(bytes)
	}
	r.reserved -= bytes
	r.budget.release(&r.reserved)
	return true
}

func (r *reader) enqueue(ctx context.Context, c chunk) error {
	c.from = r
	select {
	case r.queue <- c:
		r.next = c.next
		return nil
	case <-ctx.Done():
		r.budget.release(&c.bytes)
		return ctx.Err()
	}
}

// skipDeleted queues the gap up to the start of the log, if that is why the next offset is out of range.
func (r *reader) skipDeleted(ctx context.Context) error {
	state, err := r.input.state(ctx, r.partition)
	switch {
	case err != nil:
		return err
	case r.next < state.LogStart:
		reason := fmt.Errorf("the offsets %d to %d %s", r.next, state.LogStart-1, missedSuffix)
		return r.enqueue(ctx, chunk{next: state.LogStart, gap: &gap{first: r.next, reason: reason}})
	case r.next > state.HighWatermark:
		return r.input.endsEarly(ctx, r.partition, r.next)
	}
	return errNotReached(r.partition, r.next)
}

// skipOversized queues a record that cannot be read as a gap. To wait for a person instead would let one sender stop the table's readers.
func (r *reader) skipOversized(ctx context.Context, offset int64, cause error) error {
	return r.enqueue(ctx, chunk{next: offset + 1, gap: &gap{first: offset, reason: cause, skipped: true}})
}
