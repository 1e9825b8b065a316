package topictable

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/inflate"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var schema = arrow.NewSchema([]arrow.Field{
	{Name: "key", Type: arrow.BinaryTypes.Binary, Nullable: true},
	{Name: "value", Type: arrow.BinaryTypes.Binary, Nullable: true},
	// Not a map: a header's key may repeat.
	{Name: "headers", Type: arrow.ListOf(arrow.StructOf(
		arrow.Field{Name: "key", Type: arrow.BinaryTypes.String},
		arrow.Field{Name: "value", Type: arrow.BinaryTypes.Binary, Nullable: true}))},
	{Name: "timestamp", Type: arrow.FixedWidthTypes.Timestamp_ms, Nullable: true},
	{Name: "partition", Type: arrow.PrimitiveTypes.Int32},
	{Name: "offset", Type: arrow.PrimitiveTypes.Int64},
}, nil)

// Positions in schema.
const (
	keyColumn     = 0
	valueColumn   = 1
	headersColumn = 2
	offsetColumn  = 5
)

const (
	// maxFetchBytes is how much of the log one Read looks at.
	maxFetchBytes = 1 << 20
	// maxRowBytes is where a Read stops in the middle of a batch that compresses very well.
	maxRowBytes = 16 << 20
	rowOverhead = 32 // bytes of the fixed-width columns and offsets
	// minRecordBytes is the size of an uncompressed record without a key, a value or headers.
	minRecordBytes = 7
)

// topicLog is the committed records of a partition.
type topicLog struct {
	log   *partition.Log
	dense *denseRanges
}

// end is where committed reads stop.
func (l topicLog) end() (int64, error) {
	end, err := l.log.ListOffset(context.Background(), partition.Latest, partition.ReadCommitted)
	return end.Offset, translate(err)
}

func (l topicLog) State() protocol.BucketState {
	o := l.log.Offsets()
	end, err := l.end()
	if err != nil { // which the next read reports
		end = o.LastStable
	}
	return protocol.BucketState{LogStart: o.LogStart, HighWatermark: end, LeaderEpoch: o.LeaderEpoch, Bytes: l.log.Size()}
}

// LogEnd implements [tableservice.Appendable].
func (l topicLog) LogEnd() int64 { return l.log.Offsets().LogEnd }

// HeldEnd implements [tableservice.Transactional].
func (l topicLog) HeldEnd() int64 {
	o := l.log.Offsets()
	if o.LastStable == o.HighWatermark {
		return 0
	}
	return o.HighWatermark
}

func (l topicLog) OffsetForTimestamp(ctx context.Context, ms int64) (int64, error) {
	end, err := l.end() // first, so that a record that arrives during the search is not skipped
	if err != nil {
		return 0, err
	}
	found, err := l.log.ListOffset(ctx, max(ms, 0), partition.ReadCommitted)
	if found.Offset < 0 {
		return end, translate(err)
	}
	return min(found.Offset, end), nil
}

func (l topicLog) WaitPast(ctx context.Context, offset int64, timeout time.Duration) (int64, error) {
	waker := partition.NewWaker()
	l.log.Watch(waker)
	defer l.log.Unwatch(waker)
	for expired := time.After(timeout); ; {
		end, err := l.end()
		if err != nil || end > offset {
			return end, err
		}
		select {
		case <-waker.C():
		case <-expired:
			return end, nil
		case <-ctx.Done():
			return end, ctx.Err()
		}
	}
}

func (l topicLog) Read(ctx context.Context, r tableservice.ReadRequest) (tableservice.ReadResult, error) {
	result, err := l.read(ctx, r.From, r.To, r.MaxBytes)
	if rows := result.Rows; rows != nil && rows.NumRows() > r.MaxRows { // offsets have gaps, so a limit gives no end offset beforehand
		result.Next = rows.Column(offsetColumn).(*array.Int64).Value(int(r.MaxRows))
		result.Rows = rows.NewSlice(0, r.MaxRows)
	}
	return result, err
}

func (l topicLog) read(ctx context.Context, from, to int64, maxBytes int) (tableservice.ReadResult, error) {
	nothing := tableservice.ReadResult{Next: from}
	end, err := l.end()
	if err != nil {
		return nothing, err
	}
	read, err := l.log.Read(ctx, from, partition.ReadCommitted, min(maxBytes, maxFetchBytes), true)
	if err != nil {
		return nothing, translate(err)
	}
	data, err := read.Records.AppendTo(nil)
	read.Records.Release()
	if err != nil {
		return nothing, translate(err)
	}
	if len(data) == 0 { // compaction left nothing up to the end
		return tableservice.ReadResult{Next: max(from, min(to, end))}, nil
	}
	rows := rowBuilder{RecordBuilder: array.NewRecordBuilder(memory.DefaultAllocator, schema), partition: l.log.Index(), next: from, to: to}
	rows.reserve(data)
	aborts := newAborts(read.Aborted)
	for len(data) > 0 && rows.next < to && rows.bytes < min(max(maxBytes, 1), maxRowBytes) {
		var b batch.Batch
		if b, data, err = batch.Next(data); err == nil {
			err = b.VerifyCRC()
		}
		if err == nil {
			err = rows.addBatch(ctx, b, aborts.hides(b.Header()))
		}
		if err != nil && ctx.Err() != nil {
			return nothing, ctx.Err()
		}
		if _, oversized := tableservice.OversizedAt(err); oversized {
			if rows.bytes > 0 { // the next read fails
				break
			}
			return nothing, fmt.Errorf("%s: %w: read it with a Kafka client", l.log, err)
		}
		if err != nil {
			return nothing, corrupt(fmt.Errorf("%s at offset %d: %w", l.log, rows.next, err))
		}
	}
	if rows.bytes == 0 {
		return tableservice.ReadResult{Next: rows.next}, nil
	}
	return tableservice.ReadResult{Rows: rows.NewRecordBatch(), Next: rows.next, GapMs: rows.gapMs}, nil
}

// aborts has, for each producer, the first offsets of its aborted transactions that have not ended yet, in order.
type aborts map[int64][]int64

func newAborts(list []partition.AbortedTxn) aborts {
	a := aborts{}
	for _, t := range list {
		a[t.ProducerID] = append(a[t.ProducerID], t.FirstOffset)
	}
	return a
}

// hides reports whether a batch is a marker or was aborted. Batches are passed in order.
func (a aborts) hides(h batch.Header) bool {
	firsts := a[h.ProducerID]
	aborted := h.IsTransactional() && len(firsts) > 0 && firsts[0] <= h.LastOffset()
	if aborted && h.IsControl() {
		a[h.ProducerID] = firsts[1:]
	}
	return aborted || h.IsControl()
}

// maxRecordBytes bounds a compressed record, which must be whole in memory to become a row and can be a thousand times larger than
// its batch.
const maxRecordBytes = 16 << 20

// rowBuilder collects the records in [next, to).
type rowBuilder struct {
	*array.RecordBuilder
	partition int32
	next, to  int64
	bytes     int
	gapMs     int64 // see [protocol.Batch]
}

// reserve allocates for the records that some batches declare, as growing the columns would copy them several times.
func (r *rowBuilder) reserve(batches []byte) {
	r.Field(valueColumn).(*array.BinaryBuilder).ReserveData(len(batches))
	// The bytes bound the guess where compaction has left offsets without records.
	count := min(r.to-r.next, int64(len(batches)/minRecordBytes))
	end := r.next
	for b, rest, err := batch.Next(batches); err == nil; b, rest, err = batch.Next(rest) {
		end = b.NextOffset()
	}
	for _, column := range r.Fields() {
		column.Resize(int(max(min(count, end-r.next), 1)))
	}
}

func (r *rowBuilder) addBatch(ctx context.Context, b batch.Batch, hidden bool) error {
	if h := b.Header(); h.BaseOffset > r.next || int64(h.Count) < b.NextOffset()-h.BaseOffset {
		r.gapMs = max(r.gapMs, h.MaxTimestamp)
	}
	if hidden {
		r.next = min(b.NextOffset(), r.to)
		return nil
	}
	if err := r.addRecords(b, inflate.Limits(b, maxRecordBytes)); !inflate.Exceeded(err) {
		return err
	}
	if err := inflate.Acquire(ctx); err != nil {
		return err
	}
	defer inflate.Release()
	return r.addRecords(b, batch.Limits{MaxRecordBytes: maxRecordBytes})
}

// addRecords continues at r.next, so it can be repeated with higher limits.
func (r *rowBuilder) addRecords(b batch.Batch, limits batch.Limits) error {
	end := min(b.NextOffset(), r.to)
	records := b.Records(limits)
	defer records.Close()
	for {
		ok, skipped := records.NextOrSkip()
		record := records.Record()
		if !ok || record.Offset >= end {
			break
		}
		switch {
		case record.Offset < r.next:
			continue
		case skipped > maxRecordBytes:
			return tableservice.Oversized(record.Offset, skipped, maxRecordBytes)
		case skipped > 0:
			return &batch.RecordTooLargeError{Size: int64(skipped), Limit: limits.MaxRecordBytes}
		}
		r.add(record)
		r.next = record.Offset + 1
		if r.bytes >= maxRowBytes {
			return nil
		}
	}
	if err := records.Err(); err != nil {
		return err
	}
	r.next = end
	return nil
}

func (r *rowBuilder) add(record *batch.Record) {
	r.addBytes(r.Field(0), record.Key)
	r.addBytes(r.Field(1), record.Value)
	headers := r.Field(2).(*array.ListBuilder)
	headers.Append(true)
	for _, h := range record.Headers {
		header := headers.ValueBuilder().(*array.StructBuilder)
		header.Append(true)
		header.FieldBuilder(0).(*array.StringBuilder).Append(strings.ToValidUTF8(h.Key, "\uFFFD"))
		r.addBytes(header.FieldBuilder(1), h.Value)
		r.bytes += len(h.Key) + 8
	}
	if record.Timestamp == -1 {
		r.Field(3).AppendNull()
	} else {
		r.Field(3).(*array.TimestampBuilder).Append(arrow.Timestamp(record.Timestamp))
	}
	r.Field(4).(*array.Int32Builder).Append(r.partition)
	r.Field(5).(*array.Int64Builder).Append(record.Offset)
	r.bytes += rowOverhead
}

func (r *rowBuilder) addBytes(column array.Builder, value []byte) {
	if value == nil {
		column.AppendNull()
	} else {
		column.(*array.BinaryBuilder).Append(value)
	}
	r.bytes += len(value)
}
