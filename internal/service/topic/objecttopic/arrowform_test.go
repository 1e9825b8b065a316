package objecttopic

import (
	"context"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
)

// appendArrow stores a batch as releases before 0.4.0 did, and waits until it is durable.
func (f *fixture) appendArrow(ctx context.Context, records batch.Batch) *partition.Append {
	appendTime := f.log.Config().MessageTimestampType == topicconfig.LogAppendTime
	if appendTime {
		records.StampAppendTime(f.now().UnixMilli())
	}
	ceiling, err := f.ceilingBefore(ctx, f.tablet.HighWatermark())
	require.NoError(f.t, err)
	pending, err := f.tablet.Submit(ctx, encodeArrow(f.t, records, ceiling))
	require.NoError(f.t, err)
	require.NoError(f.t, pending.Wait(ctx))
	placed := pending.Batches[0]
	return &partition.Append{BaseOffset: placed.First, LastOffset: placed.Last, AppendTime: placed.Timestamp}
}

// encodeArrow converts a Kafka batch to the columns of recordSchema. ceiling is the timestamp ceiling of the batch before it.
func encodeArrow(t testing.TB, b batch.Batch, ceiling int64) arrowbatch.Batch {
	columns := array.NewRecordBuilder(memory.DefaultAllocator, recordSchema)
	add := func(column int, value []byte) {
		builder := columns.Field(column).(*array.BinaryBuilder)
		if value == nil {
			builder.AppendNull()
		} else {
			builder.Append(value)
		}
	}
	records := b.Records(batch.Limits{})
	defer records.Close()
	for records.Next() {
		r := records.Record()
		add(keyColumn, r.Key)
		add(valueColumn, r.Value)
		var headers []byte
		if len(r.Headers) > 0 {
			headers = appendHeaders(nil, r.Headers)
		}
		add(headersColumn, headers)
		columns.Field(timestampColumn).(*array.TimestampBuilder).Append(arrow.Timestamp(r.Timestamp))
		ceiling = max(ceiling, r.Timestamp)
	}
	require.NoError(t, records.Err())
	add(batchColumn, le.AppendUint64(le.AppendUint16([]byte{batchInfoVersion}, uint16(b.Attributes())), uint64(ceiling)))
	columns.Field(batchColumn).AppendNulls(int(b.Count()) - 1)

	h := arrowbatch.Header{WriterID: -1, Sequence: -1}
	if b.ProducerID() >= 0 {
		h = arrowbatch.Header{WriterID: logtablet.WriterID(b.ProducerID(), b.ProducerEpoch()), Sequence: b.BaseSequence(), RowSequenced: true}
	}
	codecs := map[batch.Codec]arrowbatch.Codec{batch.Gzip: arrowbatch.Zstd, batch.Zstd: arrowbatch.Zstd, batch.Snappy: arrowbatch.LZ4, batch.LZ4: arrowbatch.LZ4}
	encoded, err := arrowbatch.Encode(h, columns.NewRecordBatch(), nil, codecs[b.Attributes().Codec()])
	require.NoError(t, err)
	return encoded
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
