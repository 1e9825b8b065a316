package tier

import (
	"bytes"
	"context"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
)

const chunkValueBytes = 600 << 10 // two do not fit in a chunk

// tierChunks uploads one segment of n chunks, each a record of one letter, and restarts with the given cache.
func (h *host) tierChunks(n int, cacheBytes int64) {
	for i := range n {
		h.append(1, strings.Repeat(string(rune('A'+i)), chunkValueBytes))
	}
	h.write("|z")
	h.maintain()
	h.cacheBytes = cacheBytes
	h.cutPower(1)
	h.maintain()
}

func (h *host) read(offset, maxBytes int) partition.Records {
	read, err := h.log.Read(context.Background(), int64(offset), partition.ReadUncommitted, maxBytes, true)
	require.NoError(h.t, err)
	synctest.Wait()
	return read.Records
}

func TestRecordsThatAreHeldSurviveTheReuseOfBuffers(t *testing.T) {
	run(t, func(t *testing.T, h *host) {
		const chunks = 60
		h.tierChunks(chunks, 32<<20)
		held := map[int]partition.Records{}
		for offset := range chunks {
			if records := h.read(offset, 1); offset%4 == 0 {
				held[offset] = records
			} else {
				records.Release()
				records.Release()
			}
		}
		require.Less(t, h.store.Count(objstore.OpReadRange), chunks/2, "the reads came from blocks")
		require.False(t, h.manager.loans.TryAcquire(1), "the first responses refer to blocks, and the others are copies")
		for offset, records := range held {
			data, err := records.AppendTo(nil)
			require.NoError(t, err)
			require.True(t, bytes.Contains(data, bytes.Repeat([]byte{byte('A' + offset)}, chunkValueBytes)), offset)
			records.Release()
		}
		require.True(t, h.manager.loans.TryAcquire(maxLoans))
	})
}

func TestALargeFetchGetsSeveralChunks(t *testing.T) {
	run(t, func(t *testing.T, h *host) {
		h.tierChunks(10, 0)
		one := h.read(0, math.MaxInt).Len()
		require.Equal(t, 3*one, h.read(1, 2<<20).Len())
		require.Equal(t, 6*one, h.read(4, math.MaxInt).Len())
	})
}

func TestACorruptChunkOfABlockFailsOnlyItsOwnOffsets(t *testing.T) {
	run(t, func(t *testing.T, h *host) {
		h.tierChunks(6, 0)
		key := h.keys()[0]
		data, err := h.store.Get(t.Context(), key)
		require.NoError(t, err)
		data[3*chunkValueBytes+1000] ^= 1
		require.NoError(t, h.store.Put(t.Context(), key, data))
		for offset := range int64(6) {
			read, err := h.log.Read(context.Background(), offset, partition.ReadUncommitted, math.MaxInt, true)
			read.Records.Release()
			if offset == 3 {
				require.ErrorContains(t, err, "corrupt chunk")
			} else {
				require.NoError(t, err)
			}
		}
		require.True(t, h.manager.loans.TryAcquire(maxLoans))
	})
}

func TestSmallSegmentsAreReadAhead(t *testing.T) {
	const segments, roundTrip = 64, 40 * time.Millisecond
	run(t, func(t *testing.T, h *host) {
		h.write(strings.Repeat("a|", segments) + "z")
		for h.offset(partition.EarliestLocal) < segments {
			h.maintain()
		}
		h.store.SetInjector(faultstore.Always(faultstore.Fault{Hook: func(context.Context) { <-time.After(roundTrip) }}))
		began := time.Now()
		require.Equal(t, strings.Repeat("a", segments)+"z", h.text())
		require.Less(t, time.Since(began), 16*roundTrip)
	})
}
