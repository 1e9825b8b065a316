package arrowbatch

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"
)

// besideEachOther returns the columns of batches that each have one.
func besideEachOther(parts ...arrow.RecordBatch) arrow.RecordBatch {
	var fields []arrow.Field
	var columns []arrow.Array
	for i, part := range parts {
		fields = append(fields, arrow.Field{Name: fmt.Sprint("c", i), Type: part.Column(0).DataType(), Nullable: true})
		columns = append(columns, part.Column(0))
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, parts[0].NumRows())
}

// sentences returns a column of texts that zstd shrinks, and that have no use for a dictionary.
func sentences(t testing.TB, rows, words int) arrow.RecordBatch {
	r := rand.New(rand.NewPCG(3, 3))
	known := strings.Fields("the request of a user was served after its login had failed with a timeout")
	return columnOf(t, arrow.BinaryTypes.String, rows, func(row int) string {
		text := fmt.Sprint(row)
		for range words {
			text += " " + known[r.IntN(len(known))]
		}
		return text
	})
}

func TestUnpackingKeepsZstdAndCompressesNothing(t *testing.T) {
	const count = 1000
	r := rand.New(rand.NewPCG(4, 4))
	packable := slices.Collect(maps.Values(packableColumns(t, count)))
	nulls := columnOf(t, int64Type, count, func(int) string { return "" })
	noise := columnOf(t, int64Type, count, func(int) string { return fmt.Sprint(int64(r.Uint64())) })
	text := sentences(t, count, 40)
	for name, c := range map[string]struct {
		columns []arrow.RecordBatch
		want    Codec
	}{
		"only packed columns": {packable, None},
		"a little text":       {append(slices.Repeat(packable, 2), sentences(t, count, 1)), None},
		"much text":           {slices.Concat(packable, []arrow.RecordBatch{text, noise}), Zstd},
		"equal buffers":       {append(slices.Repeat([]arrow.RecordBatch{nulls}, minBuffersToCompare), text, text), Zstd},
	} {
		rows := besideEachOther(c.columns...)
		packed, err := NewMessage(rows, Packed)
		require.NoError(t, err)
		plain, err := packed.Recompress(None)
		require.NoError(t, err)
		unpacked, err := packed.Unpack(bytes.Repeat([]byte{0xA5}, packed.UnpackSpace()))
		require.NoError(t, err)
		require.Equal(t, c.want, unpacked.Codec, name)
		for i, b := range unpacked.buffers {
			isCompressed := unpacked.Codec == Zstd && len(b) > 0 && le.Uint64(b) != storedRaw
			require.True(t, !isCompressed || bytes.Equal(b[8:], packed.buffers[i][9:]), "%s: buffer %d", name, i)
		}
		if c.want == Zstd {
			require.Less(t, unpacked.Size(), plain.Size()*2/3, name)
		}

		sent, err := ParseMessage(unpacked.Metadata(), bytes.Join(unpacked.Body(), nil))
		require.NoError(t, err)
		received, err := sent.Recompress(None)
		require.NoError(t, err)
		require.Equal(t, bytes.Join(plain.Body(), nil), bytes.Join(received.Body(), nil), name)
	}
}

// BenchmarkConversion has the ways to give packed columns to an Arrow library, beside rows that are stored as zstd. Its time is that of
// the server and of a reader that decompresses.
func BenchmarkConversion(b *testing.B) {
	const count = 20_000
	packable := packableColumns(b, count)
	numbers := []arrow.RecordBatch{packable["serial"], packable["steps"], packable["factor"], packable["prices"], packable["codes"]}
	for _, data := range []struct {
		name string
		rows arrow.RecordBatch
	}{{"numbers", besideEachOther(numbers...)}, {"text", besideEachOther(packable["serial"], sentences(b, count, 12))}} {
		packed, err := NewMessage(data.rows, Packed)
		require.NoError(b, err)
		zstd, err := NewMessage(data.rows, Zstd)
		require.NoError(b, err)
		serverSpace, readerSpace := make([]byte, packed.UnpackSpace()), make([]byte, packed.UnpackSpace())
		for _, way := range []struct {
			name    string
			convert func() (Message, error)
		}{
			{"stored as zstd", func() (Message, error) { return zstd, nil }},
			{"unpacked", func() (Message, error) { return packed.Unpack(serverSpace) }},
			{"to lz4", func() (Message, error) { return packed.Recompress(LZ4) }},
			{"to zstd", func() (Message, error) { return packed.Recompress(Zstd) }},
		} {
			b.Run(data.name+"/"+way.name, func(b *testing.B) {
				var sent Message
				for b.Loop() {
					sent, err = way.convert()
					require.NoError(b, err)
					_, _, err = sent.Decompress(readerSpace)
					require.NoError(b, err)
				}
				b.ReportMetric(float64(b.Elapsed())/float64(b.N*count), "ns/row")
				b.ReportMetric(float64(sent.Size())/count, "bytes/row")
			})
		}
	}
}
