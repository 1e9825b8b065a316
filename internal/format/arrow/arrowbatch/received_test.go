package arrowbatch

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
)

func numberedRows(n int) arrow.RecordBatch {
	rows := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{
		{Name: "n", Type: arrow.PrimitiveTypes.Int64, Nullable: true}, {Name: "s", Type: arrow.BinaryTypes.String},
	}, nil))
	for i := range n {
		rows.Field(0).(*array.Int64Builder).AppendValues([]int64{int64(i)}, []bool{i%7 > 0})
		rows.Field(1).(*array.StringBuilder).Append(fmt.Sprint("row ", i%10))
	}
	return rows.NewRecordBatch()
}

// receiveForeign passes rows through frames that have checksums, unlike ours, and are followed by extra bytes of empty frames.
func receiveForeign(t *testing.T, rows arrow.RecordBatch, extra int) (Message, arrow.RecordBatch, Received) {
	sent, err := NewMessage(rows, None)
	require.NoError(t, err)
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithZeroFrames(true))
	require.NoError(t, err)
	sent.Codec = Zstd
	for i, b := range sent.buffers {
		if len(b) == 0 {
			continue
		}
		frames := encoder.EncodeAll(b, le.AppendUint64(nil, uint64(len(b))))
		for end := len(frames) + extra; len(frames) < end; {
			frames = encoder.EncodeAll(nil, frames)
		}
		sent.buffers[i] = frames
	}
	plain, received, err := sent.Decompress(bytes.Repeat([]byte{0xff}, sent.DecompressSpace()))
	require.NoError(t, err)
	decoded, err := plain.Decode(rows.Schema())
	require.NoError(t, err)
	return sent, decoded, received
}

func compressChecked(t *testing.T, received Received, rows arrow.RecordBatch, codec Codec) Message {
	m, err := NewMessage(rows, None)
	require.NoError(t, err)
	m, err = received.Compress(m, rows.Schema(), codec)
	require.NoError(t, err)
	require.Equal(t, codec, m.Codec)
	decoded, err := m.Decode(rows.Schema())
	require.NoError(t, err)
	require.True(t, array.RecordEqual(rows, decoded))
	return m
}

func TestUnchangedColumnsKeepTheirCompressedBytes(t *testing.T) {
	sent, rows, received := receiveForeign(t, numberedRows(5001), 0)
	stored := compressChecked(t, received, rows, Zstd)
	for _, i := range []int{0, 1, 4} { // the offsets do not compress
		require.True(t, bytes.Equal(sent.buffers[i], stored.buffers[i]), "buffer %d", i)
	}
}

func TestPartsAndOtherCodecsAreCompressedAgain(t *testing.T) {
	sent, rows, received := receiveForeign(t, numberedRows(5001), 0)
	require.Less(t, compressChecked(t, received, rows.NewSlice(0, 1000), Zstd).DecodedSize(), sent.DecodedSize()/4)
	compressChecked(t, received, rows.NewSlice(0, 5000), Zstd)
	compressChecked(t, received, rows.NewSlice(1, 5001), Zstd)
	compressChecked(t, received, rows, LZ4)
	compressChecked(t, received, rows, None)
}

func TestBuffersThatGrewAreStoredRaw(t *testing.T) {
	_, rows, received := receiveForeign(t, numberedRows(100), 10_000)
	stored := compressChecked(t, received, rows, Zstd)
	require.Less(t, int64(stored.Size()), stored.DecodedSize()+100)
}

func TestReceivedPlanesAreKeptAndChangedColumnsGetTheirOwn(t *testing.T) {
	original := numberedRows(5001)
	sent, err := NewMessage(original, Planes)
	require.NoError(t, err)
	plain, received, err := sent.Decompress(make([]byte, sent.DecompressSpace()))
	require.NoError(t, err)
	rows, err := plain.Decode(original.Schema())
	require.NoError(t, err)
	mixed := array.NewRecordBatch(rows.Schema(), []arrow.Array{original.Column(0), rows.Column(1)}, rows.NumRows())
	stored := compressChecked(t, received, mixed, Planes)
	require.Equal(t, sent.buffers, stored.buffers)
	require.NotSame(t, &sent.buffers[1][0], &stored.buffers[1][0])
	require.Same(t, &sent.buffers[3][0], &stored.buffers[3][0])
	compressChecked(t, received, rows, Zstd)
}
