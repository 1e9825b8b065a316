package inspect

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

func batchOf(t *testing.T, codec batch.Codec, values ...[]byte) batch.Batch {
	builder := batch.NewBuilder(batch.BuilderOptions{Codec: codec})
	for _, v := range values {
		builder.Add(7, []byte("k"), v, batch.RecordHeader{Key: "h"})
	}
	b, err := builder.Build()
	require.NoError(t, err)
	return b
}

func dumpTo(t *testing.T, w io.Writer, b batch.Batch, asJSON bool) {
	out := bufio.NewWriter(w)
	d := dumper{out: out, json: render.NewJSONEncoder(out), asJSON: asJSON, records: true}
	require.NoError(t, d.batch(0, b))
	require.NoError(t, out.Flush())
}

type dumpedContents struct {
	Problem  string
	Contents []struct {
		Offset, Headers int
		Key, Value      *string
		Bytes           []byte `json:"value_base64"`
	}
}

func dumpedJSON(t *testing.T, b batch.Batch) (got dumpedContents) {
	var out bytes.Buffer
	dumpTo(t, &out, b, true)
	require.NoError(t, json.Unmarshal(out.Bytes(), &got))
	return got
}

func TestLongValuesAreDumpedWhole(t *testing.T) {
	text := strings.Repeat("é€😀\"\x1b", 40_000)
	values := [][]byte{[]byte(text), []byte(text + "\xe2\x82"), nil, {}}
	for _, codec := range []batch.Codec{batch.None, batch.Gzip, batch.Snappy, batch.LZ4, batch.Zstd} {
		b := batchOf(t, codec, values...)
		got := dumpedJSON(t, b).Contents
		require.Len(t, got, len(values))
		var lines bytes.Buffer
		dumpTo(t, &lines, b, false)
		for i, shown := range []string{fmt.Sprintf("%q", text), fmt.Sprintf("0x%x", values[1]), "null", `""`} {
			value, raw := render.TextOrBytes(values[i])
			require.Equal(t, []any{i, 1, "k", value, raw}, []any{got[i].Offset, got[i].Headers, *got[i].Key, got[i].Value, got[i].Bytes})
			require.True(t, strings.Contains(lines.String(), fmt.Sprintf("\n    %d  time 7  key \"k\"  value %s  1 header\n", i, shown)), i)
		}
	}
}

func TestRecordsBeforeACorruptOneAreDumped(t *testing.T) {
	b := batchOf(t, batch.None, []byte("first"), []byte("second"))
	b[bytes.Index(b, []byte("second"))-1] = 100 // the value's length
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	got := dumpedJSON(t, b)
	require.Contains(t, got.Problem, "record 1")
	require.Len(t, got.Contents, 1)
}

// heapSampler notes the largest live heap at any fourth MiB of output.
type heapSampler struct{ written, peak uint64 }

func (s *heapSampler) Write(p []byte) (int, error) {
	s.written += uint64(len(p))
	if s.written > 4<<20 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		s.written, s.peak = 0, max(s.peak, m.HeapAlloc)
	}
	return len(p), nil
}

func TestADumpDoesNotHoldARecord(t *testing.T) {
	const size = 32 << 20
	b := batchOf(t, batch.Gzip, bytes.Repeat([]byte("x"), size))
	runtime.GC()
	for _, asJSON := range []bool{false, true} {
		var heap heapSampler
		dumpTo(t, &heap, b, asJSON)
		require.Positive(t, heap.peak)
		require.Less(t, heap.peak, uint64(size/2))
	}
}
