package lakefile_test

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math/rand/v2"
	"testing"
	"uuid"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/extensions"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/lakefile"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

// compareAsJava is java.util.UUID.compareTo.
func compareAsJava(a, b []byte) int {
	half := func(id []byte) int64 { return int64(binary.BigEndian.Uint64(id)) }
	return cmp.Or(cmp.Compare(half(a), half(b)), cmp.Compare(half(a[8:]), half(b[8:])))
}

// requireWithin checks that bounds, if there are any, hold in both orders.
func requireWithin(t *testing.T, m lakefile.Metrics, ids []uuid.UUID) {
	if m.Lower == nil && m.Upper == nil {
		return
	}
	for _, id := range ids {
		for _, compare := range []func(a, b []byte) int{bytes.Compare, compareAsJava} {
			require.LessOrEqual(t, compare(m.Lower, id[:]), 0, "%x is below %x", id[:], m.Lower)
			require.GreaterOrEqual(t, compare(m.Upper, id[:]), 0, "%x is above %x", id[:], m.Upper)
		}
	}
}

// writeUUIDs writes a file with a row group for each list, and checks all its bounds.
func writeUUIDs(t *testing.T, groups [][]uuid.UUID) (lakefile.Metrics, *lakefile.Reader) {
	schema := arrow.NewSchema([]arrow.Field{{Name: "id", Type: extensions.NewUUIDType(), Nullable: true}}, nil)
	var (
		batches []arrow.RecordBatch
		all     []uuid.UUID
	)
	for _, ids := range groups {
		column := extensions.NewUUIDBuilder(memory.DefaultAllocator)
		for _, id := range ids {
			column.AppendBytes(id)
		}
		column.AppendNull()
		batches = append(batches, array.NewRecordBatch(schema, []arrow.Array{column.NewArray()}, int64(len(ids)+1)))
		all = append(all, ids...)
	}
	store := mem.New()
	summary, err := write(t, store, layoutOf(schema), batches...)
	require.NoError(t, err)
	requireWithin(t, summary.Columns[1], all)

	file, err := lakefile.Open(t.Context(), store, key, summary.Bytes)
	require.NoError(t, err)
	require.NoError(t, file.CheckMetrics(summary.Columns))
	repaired, err := file.Summary()
	require.NoError(t, err)
	requireWithin(t, repaired.Columns[1], all)
	for g, ids := range groups {
		m, _ := file.Metrics(g, 1)
		requireWithin(t, m, ids)
	}
	return summary.Columns[1], file
}

func TestBoundsOfUUIDsHoldInJavasSignedOrderToo(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	edges := []byte{0x00, 0x7f, 0x80, 0xff}
	for range 100 {
		groups := make([][]uuid.UUID, 1+random.IntN(3))
		for g := range groups {
			for range 1 + random.IntN(3) {
				groups[g] = append(groups[g], uuid.UUID{0: edges[random.IntN(4)], 8: edges[random.IntN(4)]})
			}
		}
		writeUUIDs(t, groups)
	}
}

func TestUUIDsOfOneSignKeepTheirBounds(t *testing.T) {
	low, high := []uuid.UUID{{0: 0x01, 8: 0x80}, {0: 0x7f, 8: 0xbf}}, []uuid.UUID{{0: 0x80, 8: 0x80}, {0: 0xff, 8: 0xbf}}
	whole, _ := writeUUIDs(t, [][]uuid.UUID{high})
	require.Equal(t, high[1][:], whole.Upper)

	_, file := writeUUIDs(t, [][]uuid.UUID{low, high})
	first, _ := file.Metrics(0, 1)
	require.Equal(t, low[1][:], first.Upper)
}
