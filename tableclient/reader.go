package tableclient

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/textnumbers"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Position is a place in each bucket's log. The zero value is the start for From and the end for Until.
type Position struct {
	kind  positionKind
	value int64
}

type positionKind uint8

const (
	atOffset positionKind = iota + 1
	atTime
	atLatest
)

// AtOffset is the row with an offset.
func AtOffset(offset int64) Position { return Position{atOffset, offset} }

// AtTime is the first row committed at or after a time.
func AtTime(t time.Time) Position { return Position{atTime, t.UnixMilli()} }

// Latest is the high watermark when Read is called.
func Latest() Position { return Position{kind: atLatest} }

func (p Position) fields() (offset, timestamp *int64) {
	switch p.kind {
	case atOffset:
		return &p.value, nil
	case atTime:
		return nil, &p.value
	}
	return nil, nil
}

// ReadOptions configure [Client.Read]. The zero value reads all rows of a log table or topic, and the current rows of a
// primary-key table.
type ReadOptions struct {
	// Buckets defaults to all. A read up to their present ends has all rows that a SQL statement gives them, or none.
	Buckets []protocol.Bucket
	// From is inclusive and Until exclusive. On a primary-key table they need Changes.
	From, Until Position
	// Columns defaults to all.
	Columns []string
	// Filter keeps the rows for which a condition such as "month = 3 and carrier in ('UA', 'AA')" is true; see
	// docs/tables/filters.md. The server filters. now() is the time of the call.
	Filter string
	// Explain makes the server report its work to [Reader.Counted].
	Explain bool
	// Limit, if positive, is the most rows to return.
	Limit int64
	// Follow waits for new rows, also in new buckets. On a primary-key table without Changes it returns the current rows
	// as inserts and then every later change, with [protocol.ChangeColumn].
	Follow bool
	// Changes reads a primary-key table's changelog, with [protocol.ChangeColumn].
	Changes bool
	// Merge returns consecutive small batches as one, which is much faster. [Reader.Batch] then has the commit time of the last.
	Merge bool
	// FollowSchema, with Follow, returns each batch in the schema that the table has when the batch is read, so batches can
	// differ from [Reader.Schema]. Once one of Columns is renamed or dropped, the schema stays the last that had them all.
	FollowSchema bool
}

// Reader is an array.RecordReader over the buckets of a table: one after the other, or interleaved with Follow. It
// keeps the schema that it started with, unless FollowSchema is set, and resumes after a leader change without missing or
// repeating a row.
type Reader struct {
	schema  *arrow.Schema
	counted *tally
	chunks  <-chan chunk
	cancel  context.CancelFunc
	refs    atomic.Int64
	left    int64 // rows
	current chunk
	failure error // set before chunks is closed
	err     error
}

type chunk struct {
	rows   arrow.RecordBatch
	bucket protocol.Bucket
	batch  protocol.Batch
}

// Read starts reading a table or topic. ctx bounds the reader's whole life. The caller must close the reader.
func (c *Client) Read(ctx context.Context, name string, options ReadOptions) (*Reader, error) {
	described, err := c.described(ctx, flightrpc.ActionDescribeTable, protocol.Named{Name: name})
	if err != nil {
		return nil, err
	}
	if err := refuseOutdated(ctx, described.ReadWarnings); err != nil {
		return nil, err
	}
	correct := described.TextTypes.Corrected
	if options.Follow {
		correct = described.TextTypes.CorrectedForFollowing
	}
	if options.Filter, err = correct(options.Filter); err != nil {
		return nil, err
	}
	s, err := newScanner(ctx, c, described.Table, options)
	if err != nil {
		return nil, err
	}
	flightrpc.Report(ctx, described.ReadWarnings.For(arrowcast.Names(s.schema), s.filtered))
	flightrpc.Report(ctx, textnumbers.InFilter(options.Filter, described.Schema()))
	flightrpc.Report(ctx, described.TextTypes.InFilter(options.Filter))
	_, fromMs := options.From.fields()
	_, untilMs := options.Until.fields()
	flightrpc.Report(ctx, flightrpc.ChangelogWarnings(described.Table, fromMs, untilMs))
	r := &Reader{schema: s.schema, counted: &s.counted, chunks: s.chunks, left: s.limit}
	r.refs.Store(1)
	ctx, r.cancel = context.WithCancel(ctx)
	go func() {
		defer close(s.chunks)
		r.failure = s.run(ctx)
	}()
	return r, nil
}

// Schema returns the schema of every batch, or with FollowSchema the one at the start.
func (r *Reader) Schema() *arrow.Schema { return r.schema }

// Next waits for the next batch, which has at least one row. When it returns false, check Err.
func (r *Reader) Next() bool {
	if r.left == 0 {
		r.cancel()
		return false
	}
	var ok bool
	r.current, ok = <-r.chunks
	if !ok {
		r.err = r.failure
		return false
	}
	if extra := r.current.rows.NumRows() - r.left; extra > 0 {
		r.current.rows = r.current.rows.NewSlice(0, r.left)
		if b := &r.current.batch; !b.Snapshot {
			b.LastOffset, b.Changes = b.BaseOffset+r.left-1, b.Changes[:min(int64(len(b.Changes)), r.left)]
		}
	}
	r.left -= r.current.rows.NumRows()
	return true
}

// RecordBatch returns the current batch, which stays valid.
func (r *Reader) RecordBatch() arrow.RecordBatch { return r.current.rows }

// Record is the older name of RecordBatch in array.RecordReader.
func (r *Reader) Record() arrow.RecordBatch { return r.current.rows }

// Bucket returns the bucket of the current batch.
func (r *Reader) Bucket() protocol.Bucket { return r.current.bucket }

// Counted returns what a read with Explain has read and skipped so far.
func (r *Reader) Counted() protocol.Counted { return r.counted.total() }

// Batch returns the offsets and commit time of the current batch. With a filter it has only some of the rows between them.
func (r *Reader) Batch() protocol.Batch { return r.current.batch }

// Err returns the error that ended the read, if any.
func (r *Reader) Err() error { return r.err }

// Close stops the reader and waits for its goroutines. It returns nil and may be repeated.
func (r *Reader) Close() error {
	r.cancel()
	for range r.chunks {
	}
	return nil
}

// Retain adds a reference.
func (r *Reader) Retain() { r.refs.Add(1) }

// Release drops a reference, and closes the reader with the last one.
func (r *Reader) Release() {
	if r.refs.Add(-1) == 0 {
		_ = r.Close()
	}
}
