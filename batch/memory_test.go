//go:build !race

package batch

import (
	"encoding/binary"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/overdraft"
)

func TestMemoryDoesNotGrowWithTheSizeOfARecord(t *testing.T) {
	field := make([]byte, 16<<20)
	plain := oneRecord(t, None, field, field, RecordHeader{Key: "h", Value: field})
	rawSnappy := binary.AppendUvarint(nil, uint64(len(plain.Payload())))
	for fragment := range slices.Chunk(plain.Payload(), 64<<10) { // as the reference encoder does
		block := s2.EncodeSnappy(nil, fragment)
		_, n := binary.Uvarint(block)
		rawSnappy = append(rawSnappy, block[n:]...)
	}
	batches := map[string]Batch{
		"raw snappy": recompressed(plain, Snappy, rawSnappy),
		"wide zstd":  wideZstd(t, plain, 1<<20, false), "single-segment zstd": wideZstd(t, plain, 1<<20, true),
	}
	for _, codec := range []Codec{Gzip, Snappy, LZ4, Zstd} {
		batches[codec.String()] = oneRecord(t, codec, field, field, RecordHeader{Key: "h", Value: field})
	}
	want := scanned(t, plain)
	for name, b := range batches {
		bounded := func(read func()) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			read()
			runtime.ReadMemStats(&after)
			require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(len(plain)*3/4), name)
		}
		bounded(func() { require.Equal(t, want, scanned(t, b), name) })
		bounded(func() {
			_, err := Validate(b, Rules{NowMs: 7, ProduceVersion: 7, Recompress: true, TargetCodec: LZ4})
			require.NoError(t, err, name)
		})
	}
}

func TestDistantZstdMatchesShareOneChargedWindow(t *testing.T) {
	const noise = 64 << 10
	value := make([]byte, 127<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value[:noise])
	copy(value[len(value)-noise:], value)
	b := wideZstd(t, oneRecord(t, None, nil, value), zstdMaxWindow, false)
	require.Less(t, len(b), 2*noise, "the second copy refers to the first")

	account := new(peakAccount)
	overdraft.Register(account)
	defer overdraft.Unregister(account)
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a collection between two batches would free the window

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	var readers sync.WaitGroup
	for range 3 {
		readers.Go(func() {
			_, err := Validate(b, Rules{NowMs: 7, ProduceVersion: 7})
			assert.NoError(t, err)
		})
	}
	readers.Wait()
	runtime.ReadMemStats(&after)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(2*zstdMaxWindow))
	require.Equal(t, peakAccount{peak: zstdMaxWindow}, *account)
}

type peakAccount struct{ held, peak int64 }

func (a *peakAccount) Overdraw(n int64) {
	a.held += n
	a.peak = max(a.peak, a.held)
}
