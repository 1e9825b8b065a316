package objecttopic

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/inflate"
)

// recordSchema is schema 0 of an object topic's table. Below [meta.LevelRelease040] each Kafka batch becomes a tablet
// batch of these columns; from then on it is stored as it came. Numbers are little-endian.
//
//	headers   null if there are none, else: count u32, then for each: length u32, key, has value u8 [, length u32, value]
//	batch     null but in the first row: version u8 = 1 | Kafka's batch attributes i16 | timestamp ceiling i64
//
// No record up to the end of the batch has a create time above the ceiling. It never decreases along the log, which lets
// a lookup by record timestamp be a binary search.
var recordSchema = func() *arrow.Schema {
	fields := make([]arrow.Field, 5)
	for i, name := range []string{"key", "value", "headers", "timestamp", "batch"} {
		id := arrow.MetadataFrom(map[string]string{"PARQUET:field_id": strconv.Itoa(i)})
		fields[i] = arrow.Field{Name: name, Type: arrow.BinaryTypes.Binary, Nullable: true, Metadata: id}
	}
	fields[timestampColumn].Type, fields[timestampColumn].Nullable = &arrow.TimestampType{Unit: arrow.Millisecond}, false
	return arrow.NewSchema(fields, nil)
}()

const (
	keyColumn = iota
	valueColumn
	headersColumn
	timestampColumn
	batchColumn
)

const (
	batchInfoVersion = 1
	// maxBatchRecords bounds the columns of a batch of tiny records, which take more space than the records.
	maxBatchRecords = 1 << 20
)

var le = binary.LittleEndian

// binaryColumn builds a binary array in buffers that are reused, which Arrow's builders cannot do.
type binaryColumn struct {
	valid, data []byte
	offsets     []int32
	nulls       int
}

func (c *binaryColumn) reset() {
	*c = binaryColumn{valid: c.valid[:0], data: c.data[:0], offsets: append(c.offsets[:0], 0)}
}

func (c *binaryColumn) add(value []byte) {
	row := len(c.offsets) - 1
	if row%8 == 0 {
		c.valid = append(c.valid, 0)
	}
	if value == nil {
		c.nulls++
	} else {
		c.valid[row/8] |= 1 << (row % 8)
		c.data = append(c.data, value...)
	}
	c.offsets = append(c.offsets, int32(len(c.data)))
}

func (c *binaryColumn) array() arrow.Array {
	buffers := []*memory.Buffer{memory.NewBufferBytes(c.valid), memory.NewBufferBytes(arrow.GetBytes(c.offsets)), memory.NewBufferBytes(c.data)}
	return array.NewBinaryData(array.NewData(arrow.BinaryTypes.Binary, len(c.offsets)-1, buffers, nil, c.nulls, 0))
}

// columns is the scratch space of one conversion.
type columns struct {
	keys, values, headers, info binaryColumn
	timestamps                  []int64
}

var columnPool = sync.Pool{New: func() any { return new(columns) }}

// maxPooledBytes keeps one large batch from pinning its buffers for as long as small ones reuse them.
const maxPooledBytes = 8 << 20

func (c *columns) release() {
	const rowBytes = 8 + 4*4 // a timestamp and four offsets
	if cap(c.keys.data)+cap(c.values.data)+cap(c.headers.data)+rowBytes*cap(c.timestamps) <= maxPooledBytes {
		columnPool.Put(c)
	}
}

// fill decodes a batch, and returns the ceiling raised by its create times. A record without a timestamp gets nowMs.
func (c *columns) fill(b batch.Batch, limits batch.Limits, ceiling, nowMs int64) (int64, error) {
	for _, column := range []*binaryColumn{&c.keys, &c.values, &c.headers, &c.info} {
		column.reset()
	}
	c.timestamps = c.timestamps[:0]
	records := b.Records(limits)
	defer records.Close()
	var scratch []byte
	for records.Next() {
		r := records.Record()
		c.keys.add(r.Key)
		c.values.add(r.Value)
		if len(r.Headers) == 0 {
			c.headers.add(nil)
		} else {
			scratch = appendHeaders(scratch[:0], r.Headers)
			c.headers.add(scratch)
		}
		ts := r.Timestamp
		if ts < 0 {
			ts = nowMs
		}
		c.timestamps, ceiling = append(c.timestamps, ts), max(ceiling, ts)
	}
	c.info.add(le.AppendUint64(le.AppendUint16([]byte{batchInfoVersion}, uint16(b.Attributes())), uint64(ceiling)))
	for range len(c.timestamps) - 1 {
		c.info.add(nil)
	}
	return ceiling, records.Err()
}

// encodeRecords converts a validated Kafka batch and returns the new timestamp ceiling. It fails only for size, or when
// ctx ends.
func encodeRecords(ctx context.Context, b batch.Batch, previous, nowMs int64) (arrowbatch.Batch, int64, error) {
	if b.Count() > maxBatchRecords {
		return nil, 0, fmt.Errorf("the batch has more than %d records", maxBatchRecords)
	}
	c := columnPool.Get().(*columns)
	defer c.release()
	ceiling, err := c.fill(b, inflate.Limits(b, arrowbatch.MaxBytes), previous, nowMs)
	if inflate.Exceeded(err) {
		if err := inflate.Acquire(ctx); err != nil {
			return nil, 0, err
		}
		defer inflate.Release()
		ceiling, err = c.fill(b, batch.Limits{MaxRecordBytes: arrowbatch.MaxBytes, MaxDecompressedBytes: arrowbatch.MaxBytes}, previous, nowMs)
	}
	if err != nil {
		return nil, 0, err
	}
	timestamps := array.NewTimestampData(array.NewData(recordSchema.Field(timestampColumn).Type, len(c.timestamps),
		[]*memory.Buffer{nil, memory.NewBufferBytes(arrow.GetBytes(c.timestamps))}, nil, 0, 0))
	rows := array.NewRecordBatch(recordSchema,
		[]arrow.Array{c.keys.array(), c.values.array(), c.headers.array(), timestamps, c.info.array()}, int64(len(c.timestamps)))
	h := arrowbatch.Header{WriterID: -1, Sequence: -1}
	if b.ProducerID() >= 0 {
		h.WriterID, h.Sequence, h.RowSequenced = logtablet.WriterID(b.ProducerID(), b.ProducerEpoch()), b.BaseSequence(), true
	}
	codec := arrowbatch.None
	switch b.Attributes().Codec() {
	case batch.Gzip, batch.Zstd:
		codec = arrowbatch.Zstd
	case batch.Snappy, batch.LZ4:
		codec = arrowbatch.LZ4
	}
	encoded, err := arrowbatch.Encode(h, rows, nil, codec)
	return encoded, ceiling, err
}

func appendHeaders(dst []byte, headers []batch.RecordHeader) []byte {
	dst = le.AppendUint32(dst, uint32(len(headers)))
	for _, h := range headers {
		dst = append(le.AppendUint32(dst, uint32(len(h.Key))), h.Key...)
		if h.Value == nil {
			dst = append(dst, 0)
		} else {
			dst = append(le.AppendUint32(append(dst, 1), uint32(len(h.Value))), h.Value...)
		}
	}
	return dst
}

var errCorruptHeaders = errors.New("corrupt record headers")

// parseHeaders overwrites headers. Values alias b.
func parseHeaders(headers []batch.RecordHeader, b []byte) ([]batch.RecordHeader, error) {
	headers = headers[:0]
	if b == nil {
		return headers, nil
	}
	if len(b) < 4 {
		return nil, errCorruptHeaders
	}
	count, b := le.Uint32(b), b[4:]
	field := func() (value []byte) {
		if len(b) < 4 || int64(le.Uint32(b)) > int64(len(b)-4) {
			return nil
		}
		value, b = b[4:4+le.Uint32(b)], b[4+le.Uint32(b):]
		return value
	}
	for range count {
		key := field()
		if key == nil || len(b) == 0 || b[0] > 1 {
			return nil, errCorruptHeaders
		}
		h, hasValue := batch.RecordHeader{Key: string(key)}, b[0] == 1
		b = b[1:]
		if hasValue {
			h.Value = field()
			if h.Value == nil {
				return nil, errCorruptHeaders
			}
		}
		headers = append(headers, h)
	}
	if len(b) > 0 {
		return nil, errCorruptHeaders
	}
	return headers, nil
}

// bytesAt tells null from empty.
func bytesAt(column *array.Binary, row int) []byte {
	switch value := column.Value(row); {
	case column.IsNull(row):
		return nil
	case value == nil:
		return []byte{}
	default:
		return value
	}
}

func batchInfo(column arrow.Array) (attributes batch.Attributes, ceiling int64, err error) {
	info := column.(*array.Binary).Value(0)
	if len(info) != 11 || info[0] != batchInfoVersion {
		return 0, 0, fmt.Errorf("the batch column is %.11x, and this server reads version %d", info, batchInfoVersion)
	}
	return batch.Attributes(le.Uint16(info[1:])), int64(le.Uint64(info[3:])), nil
}

// recordFormat is the format of an object topic's tablets.
type recordFormat struct{}

// ceilingSchema is the column that a lookup decompresses.
var ceilingSchema = arrow.NewSchema([]arrow.Field{recordSchema.Field(batchColumn)}, nil)

func (recordFormat) ceiling(b arrowbatch.Batch) (int64, error) {
	if b.IsKafka() {
		return b.Ceiling(), nil
	}
	b, err := b.Project(recordSchema, []int{batchColumn})
	if err != nil {
		return 0, err
	}
	rows, err := b.Decode(ceilingSchema)
	if err != nil {
		return 0, err
	}
	attributes, ceiling, err := batchInfo(rows.Column(0))
	if attributes.LogAppendTime() {
		ceiling = max(ceiling, b.Header().Timestamp)
	}
	return ceiling, err
}

func (recordFormat) build(builder *batch.Builder, b arrowbatch.Batch) error {
	rows, err := b.Decode(recordSchema)
	if err != nil {
		return err
	}
	attributes, _, err := batchInfo(rows.Column(batchColumn))
	if err != nil {
		return err
	}
	h := b.Header()
	o := batch.BuilderOptions{
		BaseOffset: h.BaseOffset, LeaderEpoch: h.LeaderEpoch, Codec: attributes.Codec(),
		TimestampType: attributes.TimestampType(), AppendTime: h.Timestamp,
	}
	if o.Codec == batch.Gzip || o.Codec == batch.Zstd {
		o.Level = 1 // every consumer pays for this compression again
	}
	if h.WriterID >= 0 {
		o.HasProducer, o.BaseSequence = true, h.Sequence
		o.ProducerID, o.ProducerEpoch = logtablet.SplitWriterID(h.WriterID)
	}
	builder.Reset(o)
	keys, values := rows.Column(keyColumn).(*array.Binary), rows.Column(valueColumn).(*array.Binary)
	encodedHeaders := rows.Column(headersColumn).(*array.Binary)
	var headers []batch.RecordHeader
	for i, ts := range rows.Column(timestampColumn).(*array.Timestamp).TimestampValues() {
		if headers, err = parseHeaders(headers, bytesAt(encodedHeaders, i)); err != nil {
			return err
		}
		builder.Add(int64(ts), bytesAt(keys, i), bytesAt(values, i), headers...)
	}
	return nil
}
