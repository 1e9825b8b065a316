package rebuild

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync/atomic"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// maxOpenScans bounds the memory of scans that wait for their turn.
const maxOpenScans = 16

// logBatch is consecutive rows of a log with one commit time.
type logBatch struct {
	rows             arrow.RecordBatch
	changes          []byte // of a changelog
	offset, commitMs int64
	writtenMs        int64 // see [origin.writtenMs]
	// buffered is what the batch adds to the merge's field of that name.
	buffered int64
}

// logCursor reads the offsets [next, end) of one bucket.
type logCursor struct {
	copying   *bucketCopy
	next, end int64
	// needsAll makes the copy begin again if retention removes some of them.
	needsAll bool
	// batches were read from below next, and are not yet merged.
	batches []logBatch
	// commitMs is no later than the next row to be merged, and is its time while there are batches.
	commitMs int64
	// Both are nil while no scan is open.
	pull func() (logBatch, error, bool)
	stop func()
}

// logMerge reads the logs of buckets in the order of their commit times.
//
// Some buckets keep a scan open, since opening one again may read a file of the lake again. The others read a share of a limited
// buffer at a time. A batch that does not fit there is read twice: first only for its time.
type logMerge struct {
	attempt *attempt
	cursors cursorHeap
	// limit bounds buffered, in bytes.
	limit     int64
	buffered  atomic.Int64
	openScans atomic.Int64
}

// run passes on the batches of all cursors. It passes over the rows that retention removes before they are read.
func (m *logMerge) run(ctx context.Context, visit func(*bucketCopy, logBatch) error) error {
	defer func() {
		for _, c := range m.cursors {
			m.closeScan(c)
		}
	}()
	if err := m.readFirstBatches(ctx); err != nil {
		return err
	}
	for len(m.cursors) > 0 {
		c := m.cursors[0]
		switch {
		case len(c.batches) > 0:
			batch := c.batches[0]
			c.batches[0] = logBatch{}
			c.batches = c.batches[1:]
			m.buffered.Add(-batch.buffered)
			if err := visit(c.copying, batch); err != nil {
				return err
			}
		case c.next < c.end:
			staysOpen := c.pull != nil || m.openScans.Load() < maxOpenScans
			if err := m.read(ctx, c, staysOpen, (m.limit-m.buffered.Load())/8); err != nil {
				return err
			}
		default:
			m.closeScan(c)
			heap.Pop(&m.cursors)
			continue
		}
		if len(c.batches) > 0 {
			c.commitMs = c.batches[0].commitMs
			heap.Fix(&m.cursors, 0)
		}
		if m.cursors[0] != c && m.buffered.Load() > m.limit {
			m.unread(c)
		}
	}
	return nil
}

// readFirstBatches finds when each bucket begins. It leaves half of the buffer free, since most may begin much later.
func (m *logMerge) readFirstBatches(ctx context.Context) error {
	var reads errgroup.Group
	reads.SetLimit(concurrentBuckets)
	for _, c := range m.cursors {
		reads.Go(func() error {
			err := supervisor.Guard(m.attempt.log, func() error {
				return m.read(ctx, c, len(m.cursors) <= maxOpenScans, m.limit/2/int64(len(m.cursors)))
			})
			if len(c.batches) > 0 {
				c.commitMs = c.batches[0].commitMs
			}
			if m.buffered.Load() > m.limit/2 {
				m.unread(c)
			}
			return err
		})
	}
	err := reads.Wait()
	heap.Init(&m.cursors)
	return err
}

// read gives a cursor without batches one, unless it is at its end. If its scan does not stay open, it goes on for some bytes.
func (m *logMerge) read(ctx context.Context, c *logCursor, staysOpen bool, bytes int64) error {
	if !staysOpen {
		defer m.closeScan(c)
	}
	for c.next < c.end {
		if c.pull == nil {
			c.pull, c.stop = iter.Pull2(m.scan(ctx, c.copying.bucket, c.next, c.end))
			m.openScans.Add(1)
		}
		batch, err, more := c.pull()
		if !more {
			c.next = c.end
			return nil
		}
		if err != nil {
			m.closeScan(c)
			if err := m.skipExpired(ctx, c, err); err != nil {
				return fmt.Errorf("%s: %w", c.copying.bucket, err)
			}
			continue
		}
		if !staysOpen {
			batch.buffered = heldBytes(batch.rows)
		}
		m.buffered.Add(batch.buffered)
		c.batches = append(c.batches, batch)
		c.next = batch.offset + batch.rows.NumRows()
		bytes -= batch.buffered
		if staysOpen || bytes <= 0 {
			return nil
		}
	}
	return nil
}

var errScanClosed = errors.New("the scan was closed")

// scan yields the batches of the offsets [from, to). An error is the last.
func (m *logMerge) scan(ctx context.Context, b bucket, from, to int64) iter.Seq2[logBatch, error] {
	return func(yield func(logBatch, error) bool) {
		ticket := b.rangeTicket(m.attempt.old, from, to)
		ticket.Merge = false // which would lose the times
		ticket.MarkWriteTimes = m.attempt.keepsWriteTimes()
		isOpen := true
		err := m.attempt.service.scan(ctx, ticket, func(rows arrow.RecordBatch, info protocol.Batch) error {
			if isOpen && rows.NumRows() > 0 {
				batch := logBatch{rows: rows, changes: info.Changes, offset: info.BaseOffset, commitMs: info.CommitTimestamp}
				batch.writtenMs = m.attempt.writeTimeOf(info)
				isOpen = yield(batch, nil)
			}
			if !isOpen {
				return errScanClosed
			}
			return nil
		})
		if isOpen && err != nil {
			yield(logBatch{}, err)
		}
	}
}

// skipExpired moves a cursor past the rows whose removal has failed its scan. If none were removed, it returns that failure.
func (m *logMerge) skipExpired(ctx context.Context, c *logCursor, failure error) error {
	b := c.copying.bucket
	if tableservice.KindOf(failure) == tableservice.OutOfRange {
		if c.needsAll {
			return fmt.Errorf("%w: the changelog was trimmed before it was read; raise the table's retention", errRestart)
		}
		state, err := m.attempt.o.Tables.Buckets.BucketState(ctx, tableservice.WireBucket(b.id))
		if err == nil && state.LogStart > c.next {
			c.next = state.LogStart
			return nil
		}
		failure = cmp.Or(err, failure)
	}
	if m.attempt.service.isGone(ctx, b, failure) {
		c.next = c.end
		return nil
	}
	return failure
}

// unread frees a cursor's part of the buffer.
func (m *logMerge) unread(c *logCursor) {
	if c.pull != nil || len(c.batches) == 0 {
		return
	}
	for _, batch := range c.batches {
		m.buffered.Add(-batch.buffered)
	}
	c.next = c.batches[0].offset
	c.batches = nil
}

func (m *logMerge) closeScan(c *logCursor) {
	if c.pull == nil {
		return
	}
	c.stop()
	c.pull = nil
	c.stop = nil
	m.openScans.Add(-1)
}

// cursorHeap implements [heap.Interface]. Its order is the same in every attempt.
type cursorHeap []*logCursor

func (h cursorHeap) Len() int      { return len(h) }
func (h cursorHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *cursorHeap) Push(c any)   { *h = append(*h, c.(*logCursor)) }

func (h cursorHeap) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(h[i].commitMs, h[j].commitMs), compareBuckets(h[i].copying.bucket, h[j].copying.bucket)) < 0
}

func (h *cursorHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
