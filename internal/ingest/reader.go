package ingest

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	readBytes = 512 << 10
	// readReservation is the memory that is set aside for a read. One record batch that is larger exceeds it.
	readReservation = 2 << 20
	// recordOverhead is about what a round needs for a record beside its bytes.
	recordOverhead = 192
	// idleMs is how long a tail takes at most to tell of offsets that hold no committed record.
	idleMs = 2000
)

// chunk is the committed records of a partition below an offset, or a gap in them.
type chunk struct {
	partition int32
	rows      arrow.RecordBatch
	next      int64
	// missed is the number of offsets below next that were deleted before they were read.
	missed int64
	held   int64 // bytes of memory
}

// reader reads one partition. While it is behind, it reserves memory before each read. Once it has caught up it holds none, and tails.
type reader struct {
	*run
	bucket   protocol.Bucket
	next     int64
	reserved int64
}

var errEnough = errors.New("the scan has served")

// read queues chunks until it fails. It may be called again, and continues after them.
func (r *reader) read(ctx context.Context) error {
	defer r.release(&r.reserved)
	// This also waits for the partition to have a leader, without holding memory that the others need.
	stored := r.position(r.bucket.Bucket)
	if err := r.verify(ctx, r.bucket.Bucket, stored.Last, stored.Sum); err != nil {
		return err
	}
	for {
		if err := r.acquire(ctx, readReservation); err != nil {
			return err
		}
		r.reserved = readReservation
		err := r.scan(ctx, protocol.Scan{Op: protocol.OpScan, MaxBytes: readBytes})
		r.release(&r.reserved)
		if err == nil {
			r.recovered(r.bucket.Bucket)
			err = r.scan(ctx, protocol.Scan{Op: protocol.OpTail, MaxWaitMs: idleMs})
		}
		if tableservice.KindOf(err) == tableservice.OutOfRange {
			err = r.skipDeleted(ctx)
		}
		if err != nil && !errors.Is(err, errEnough) {
			return err
		}
	}
}

func (r *reader) scan(ctx context.Context, ticket protocol.Scan) error {
	ticket.Bucket, ticket.Offset = r.bucket, new(r.next)
	return r.scanTopic(ctx, ticket, func(rows arrow.RecordBatch, b tableservice.Batch) error {
		r.recovered(r.bucket.Bucket)
		r.sawEnd(r.bucket.Bucket, b.Info.HighWatermark)
		c := chunk{partition: r.bucket.Bucket, rows: rows, next: b.Info.LastOffset + 1}
		if c.next <= r.next {
			return nil
		}
		c.held = min(int64(b.Size())+b.Rows*recordOverhead, readReservation)
		if r.reserved > 0 {
			r.reserved -= c.held
			r.release(&r.reserved)
		} else if !r.tryAcquire(c.held) {
			return errEnough
		}
		if err := r.enqueue(ctx, c); err != nil {
			return err
		}
		if r.next < b.Info.HighWatermark {
			return errEnough
		}
		return nil
	})
}

func (r *reader) enqueue(ctx context.Context, c chunk) error {
	select {
	case r.chunks <- c:
		r.next = c.next
		return nil
	case <-ctx.Done():
		r.release(&c.held)
		return ctx.Err()
	}
}

// skipDeleted queues the gap up to the start of the log, if that is why the next offset is out of range.
func (r *reader) skipDeleted(ctx context.Context) error {
	state, err := r.o.Tables.BucketState(ctx, r.bucket)
	switch {
	case err != nil:
		return err
	case r.next < state.LogStart:
		return r.enqueue(ctx, chunk{partition: r.bucket.Bucket, next: state.LogStart, missed: state.LogStart - r.next})
	case r.next > state.HighWatermark:
		return r.endsEarly(ctx, r.bucket, r.next)
	}
	return errNotReached(r.bucket.Bucket, r.next)
}

// endsEarly explains a partition whose state ends before what was read. The state of a new leader can be behind for a moment, but
// such a leader answers no search by time.
func (w *worker) endsEarly(ctx context.Context, bucket protocol.Bucket, read int64) error {
	end, err := w.o.Tables.OffsetForTimestamp(ctx, bucket, math.MaxInt64)
	switch {
	case err != nil:
		return err
	case end >= read:
		return errNotReached(bucket.Bucket, read)
	}
	return fmt.Errorf("partition %d ends at offset %d, but was read up to %d, so it has lost records; %s", bucket.Bucket, end, read, w.restartHint())
}

func errNotReached(partition int32, offset int64) error {
	return tableservice.Errorf(tableservice.Unavailable, "partition %d has not reached offset %d yet", partition, offset)
}

func (w *worker) restartHint() string {
	return fmt.Sprintf("'tidemark ingest resume %s --from PLACE' starts again", w.Name)
}

// verify checks that a partition still has the record that was stored from an offset, unless it was compacted or has expired. After
// a recovery or an unclean election, other records can have the offsets, and would be taken for stored.
func (w *worker) verify(ctx context.Context, partition int32, offset int64, sum uint32) error {
	bucket := protocol.Bucket{Topic: w.Topic, Bucket: partition}
	if _, err := w.topic(); err != nil {
		return err
	}
	state, err := w.o.Tables.BucketState(ctx, bucket)
	switch {
	case err != nil || sum == 0 || offset < state.LogStart:
		return err
	case offset >= state.HighWatermark:
		return w.endsEarly(ctx, bucket, offset+1)
	}
	ticket := protocol.Scan{Op: protocol.OpScan, Bucket: bucket, Selection: protocol.Selection{Offset: &offset, To: new(offset + 1)}, MaxBytes: 4 << 10}
	return w.scanTopic(ctx, ticket, func(rows arrow.RecordBatch, _ tableservice.Batch) error {
		if found := appendRecords(nil, rows); len(found) > 0 && checksum(&found[0]) != sum {
			return fmt.Errorf("partition %d has another record at offset %d than the one that was stored, so it has lost records; %s",
				partition, offset, w.restartHint())
		}
		return nil
	})
}

// checksum is never 0.
func checksum(r *convert.Record) uint32 {
	sum := crc32.ChecksumIEEE(binary.LittleEndian.AppendUint64(nil, uint64(r.Timestamp)))
	sum = crc32.Update(sum, crc32.IEEETable, r.Key)
	return max(crc32.Update(sum, crc32.IEEETable, r.Value), 1)
}

// scanTopic reads a partition at its leader.
func (w *worker) scanTopic(ctx context.Context, ticket protocol.Scan, f func(arrow.RecordBatch, tableservice.Batch) error) error {
	if _, err := w.topic(); err != nil {
		return err
	}
	return w.scanAnywhere(ctx, ticket, &output{send: f, begin: func() error {
		w.catchUp(ctx) // the leader found the topic by its name, which may be another's by now
		_, err := w.topic()
		return err
	}})
}

func (w *worker) scanAnywhere(ctx context.Context, ticket protocol.Scan, out *output) error {
	ctx, cancel := context.WithCancel(ctx) // ends a relayed scan that is left early
	defer cancel()
	ticket.Forward = true
	return w.o.Tables.Scan(ctx, ticket, out)
}

// output decodes the batches of a scan.
type output struct {
	begin  func() error // may be nil
	send   func(arrow.RecordBatch, tableservice.Batch) error
	schema *arrow.Schema
}

func (o *output) Begin(schema *arrow.Schema) error {
	o.schema = schema
	if o.begin == nil {
		return nil
	}
	return o.begin()
}

func (o *output) Send(b tableservice.Batch) error {
	rows, err := b.DecodeTrusted(o.schema)
	if err != nil {
		return err
	}
	return o.send(rows, b)
}

// appendRecords appends the rows of the table kafka.TOPIC. The records alias them.
func appendRecords(records []convert.Record, rows arrow.RecordBatch) []convert.Record {
	column := func(name string) arrow.Array { return rows.Column(rows.Schema().FieldIndices(name)[0]) }
	keys, values, headers := column("key").(*array.Binary), column("value").(*array.Binary), column("headers").(*array.List)
	timestamps, partitions, offsets := column("timestamp").(*array.Timestamp), column("partition").(*array.Int32), column("offset").(*array.Int64)
	header := headers.ListValues().(*array.Struct)
	headerKeys, headerValues := header.Field(0).(*array.String), header.Field(1).(*array.Binary)
	allHeaders := make([]batch.RecordHeader, header.Len())
	for i := range allHeaders {
		allHeaders[i] = batch.RecordHeader{Key: headerKeys.Value(i), Value: bytesAt(headerValues, i)}
	}
	for i := range int(rows.NumRows()) {
		first, end := headers.ValueOffsets(i)
		r := convert.Record{
			Partition: partitions.Value(i), Offset: offsets.Value(i), Timestamp: -1, Key: bytesAt(keys, i), Value: bytesAt(values, i), Headers: allHeaders[first:end],
		}
		if timestamps.IsValid(i) {
			r.Timestamp = int64(timestamps.Value(i))
		}
		records = append(records, r)
	}
	return records
}

// bytesAt is nil only for a null.
func bytesAt(column *array.Binary, i int) []byte {
	switch {
	case column.IsNull(i):
		return nil
	case column.ValueLen(i) == 0:
		return []byte{}
	}
	return column.Value(i)
}
