package kafkalog

import (
	"context"
	"errors"
	"iter"
	"math"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/base/poison"
)

// End, as the end of a range, reads all that is durable and committed.
const End int64 = math.MaxInt64

// ReadOptions adjust [Log.ReadRecords].
type ReadOptions struct {
	// Limits bound what a compressed batch may decompress to. The zero value is no limit.
	Limits batch.Limits
}

const (
	// readAheadBytes is how much [Log.ReadRecords] reads at once. It fits a core's L2 cache.
	readAheadBytes = 256 << 10
	// spanBytes is how much of a large segment it locates at once, which takes several reads of the index and of headers.
	spanBytes = 16 << 20
)

// ReadRecords yields the records with offsets in [from, to), in order, and verifies their checksums. It yields only what is durable
// when the loop begins, stops before an open transaction, and leaves out aborted records and markers. It does not wait for more:
// [Log.WaitPast] does. A record's Key, Value and Headers are valid until the loop goes on, because their memory is reused.
//
// It passes [Log.RecoveryPoint] to [Log.LastStable] as the high watermark. A log with replicas has a lower one, and uses [Log.ReadRaw].
//
// An error ends the loop. Errors are the context's, those of [Log.Read], and a [*BatchError] for records that do not decode.
func (l *Log) ReadRecords(ctx context.Context, from, to int64, o ReadOptions) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		buf := l.env.readBuffers.Get().(*[]byte)
		c := recordCursor{log: l, next: from, end: min(to, l.readableEnd()), limits: o.Limits, buf: *buf, yield: yield}
		defer func() {
			c.records.Close()
			if cap(c.buf) <= stageBytes {
				poison.Fill(c.buf[:cap(c.buf)])
				*buf = c.buf
				l.env.readBuffers.Put(buf)
			}
		}()
		if err := c.run(ctx); err != nil && !errors.Is(err, errLoopLeft) {
			yield(Record{}, err)
		}
	}
}

// readableEnd returns the offset below which records are durable, and belong to no open transaction.
func (l *Log) readableEnd() int64 { return l.LastStable(l.flushed.Load()) }

// errLoopLeft says that the caller wants no more records.
var errLoopLeft = errors.New("the loop was left")

// recordCursor is one loop over [Log.ReadRecords].
type recordCursor struct {
	log       *Log
	next, end int64 // the offsets that are left
	limits    batch.Limits
	yield     func(Record, error) bool

	buf     []byte
	regions *Regions               // of this step
	aborted map[int64][]AbortedTxn // among their batches, by producer; nil until one of a transaction is met
	records batch.RecordReader
}

func (c *recordCursor) run(ctx context.Context) error {
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		more, err := c.step(ctx)
		if !errors.Is(err, ErrTruncated) && (err != nil || !more) {
			return err
		}
	}
}

// locate returns the next batches. They are few unless the segments are large, since it holds their files open.
func (c *recordCursor) locate() (*Regions, error) {
	v := c.log.view.Load()
	if bytes := min(spanBytes, v.segments[v.find(c.next)].size.Load()); bytes > readAheadBytes {
		// After an error, the batches before the damage are still to be yielded.
		if regions, err := c.log.readRegions(c.next, c.end, int(bytes), true); err == nil {
			return regions, nil
		}
	}
	return c.log.readRegions(c.next, c.end, readAheadBytes, true)
}

// step yields the records of some batches.
func (c *recordCursor) step(ctx context.Context) (more bool, err error) {
	regions, err := c.locate()
	if err != nil {
		return false, err
	}
	defer regions.Release()
	if regions.Len() == 0 {
		return false, nil
	}
	c.regions, c.aborted = regions, nil
	for i := range regions.parts {
		if c.buf, err = regions.parts[i].streamVerified(ctx, c.buf, c.yieldBatch); err != nil {
			return false, err
		}
	}
	c.next = regions.LastOffset + 1
	return c.next < c.end, nil
}

func (c *recordCursor) yieldBatch(b batch.Batch) error {
	if hidden, err := c.isHidden(b); hidden || err != nil {
		return err
	}
	c.records.Reset(b, c.limits)
	for c.records.Next() {
		r := c.records.Record()
		if r.Offset < c.next {
			continue
		}
		if r.Offset >= c.end || !c.yield(*r, nil) {
			return errLoopLeft
		}
		c.next = r.Offset + 1
	}
	if err := c.records.Err(); err != nil {
		return &BatchError{Offset: b.BaseOffset(), Err: err}
	}
	return nil
}

// isHidden reports whether a batch is a marker, or belongs to an aborted transaction.
func (c *recordCursor) isHidden(b batch.Batch) (bool, error) {
	if attributes := b.Attributes(); attributes.Control() || !attributes.Transactional() {
		return attributes.Control(), nil
	}
	if c.aborted == nil {
		if err := c.findAborted(); err != nil {
			return false, err
		}
	}
	txns := c.aborted[b.ProducerID()]
	for len(txns) > 0 && txns[0].LastOffset < b.BaseOffset() {
		txns = txns[1:]
		c.aborted[b.ProducerID()] = txns
	}
	return len(txns) > 0 && txns[0].FirstOffset <= b.LastOffset(), nil
}

func (c *recordCursor) findAborted() error {
	all, err := c.log.AbortedInRange(c.next, c.regions.LastOffset+1)
	if err != nil {
		return err
	}
	// If retention or compaction has removed the regions' records meanwhile, their aborts may have gone with them.
	v := c.log.view.Load()
	for i := range c.regions.parts {
		if s := c.regions.parts[i].reader.segment; v.segments[v.find(s.base)] != s {
			return ErrTruncated // the loop reads again
		}
	}
	c.aborted = map[int64][]AbortedTxn{}
	for _, t := range all {
		c.aborted[t.ProducerID] = append(c.aborted[t.ProducerID], t)
	}
	return nil
}

// WaitPast waits until [Log.ReadRecords] can read past an offset or the timeout has passed, and returns the end of what it can read in
// either case. To follow a log, read up to that end and then wait past it: the last offsets may have no record to yield.
//
// It fails when ctx ends, and when the log is closed, fenced or has [Log.Failed] with nothing past the offset.
func (l *Log) WaitPast(ctx context.Context, offset int64, timeout time.Duration) (end int64, err error) {
	end = l.readableEnd()
	if end > offset {
		return end, l.open()
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		changed := l.progress.next() // before the look, so that no change is missed
		end = l.readableEnd()
		if end > offset {
			return end, l.open()
		}
		if err := l.writable(); err != nil {
			return end, err
		}
		select {
		case <-changed:
		case <-timer.C:
			return l.readableEnd(), nil
		case <-ctx.Done():
			return end, ctx.Err()
		}
	}
}

// broadcast wakes any number of goroutines. It costs a load while none waits.
type broadcast struct {
	waiting atomic.Pointer[chan struct{}]
}

// next returns a channel that the next call of wake closes.
func (b *broadcast) next() <-chan struct{} {
	for {
		if c := b.waiting.Load(); c != nil {
			return *c
		}
		c := make(chan struct{})
		b.waiting.CompareAndSwap(nil, &c)
	}
}

func (b *broadcast) wake() {
	if b.waiting.Load() == nil {
		return
	}
	if c := b.waiting.Swap(nil); c != nil {
		close(*c)
	}
}
