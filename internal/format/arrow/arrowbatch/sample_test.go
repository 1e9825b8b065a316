package arrowbatch_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

func TestSamplesAgreeWithCompressingTheWholeMessage(t *testing.T) {
	source := rand.NewChaCha8([32]byte{1})
	random := rand.New(source)
	for _, size := range []int{64<<10 + 8, 1 << 20} {
		integers := func(value func(i int) uint64) arrow.Array {
			b := array.NewUint64Builder(memory.DefaultAllocator)
			for i := range size / 8 {
				b.Append(value(i))
			}
			return b.NewArray()
		}
		blobs := func(length, copies int) arrow.Array {
			b, blob := array.NewBinaryBuilder(memory.DefaultAllocator, arrow.BinaryTypes.Binary), make([]byte, length)
			for b.DataLen() < size {
				_, _ = source.Read(blob)
				b.AppendValues(slices.Repeat([][]byte{blob}, copies), nil)
			}
			return b.NewArray()
		}
		for name, c := range map[string]struct {
			column  arrow.Array
			shrinks bool
		}{
			"random integers":       {integers(func(int) uint64 { return random.Uint64() }), false},
			"integers of six bytes": {integers(func(int) uint64 { return random.Uint64() >> 16 }), true},
			"rising integers":       {integers(func(i int) uint64 { return uint64(i)<<44 + random.Uint64()>>24 }), true},
			"a random first half":   {integers(func(i int) uint64 { return random.Uint64() >> (i / (size / 16) * 64) }), true},
			"random blobs":          {blobs(1001, 1), false},
			"each large blob twice": {blobs(20_001, 2), true},
		} {
			schema := arrow.NewSchema([]arrow.Field{{Name: "v", Type: c.column.DataType()}}, nil)
			m, err := arrowbatch.NewMessage(array.NewRecordBatch(schema, []arrow.Array{c.column}, int64(c.column.Len())), arrowbatch.None)
			require.NoError(t, err)
			whole, err := m.Compress(schema, arrowbatch.Planes)
			require.NoError(t, err)
			saved := int(m.DecodedSize()) - len(slices.Concat(whole.Body()...))
			require.Equal(t, c.shrinks, saved > size/8, "%s, %d bytes", name, size)
			require.Equal(t, c.shrinks, m.MaySave(schema, arrowbatch.Planes, size/16), "%s, %d bytes", name, size)
		}
	}
}
