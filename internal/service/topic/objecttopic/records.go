package objecttopic

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

// recordSchema is schema 0 of an object topic's table. Releases before 0.4.0 stored each Kafka batch as a tablet
// batch of these columns; later ones store it as it came. Numbers are little-endian.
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

const batchInfoVersion = 1

var le = binary.LittleEndian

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
