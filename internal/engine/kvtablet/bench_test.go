package kvtablet

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/cockroachdb/pebble/v2"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
	"github.com/tidemark-io/tidemark/vfs"
)

const benchRows = 5000

func benchWrite(key func(i int64) int64) Write {
	b := array.NewRecordBuilder(memory.DefaultAllocator, version.Schema)
	for i := range int64(benchRows) {
		b.Field(0).(*array.Int64Builder).Append(key(i))
		b.Field(1).(*array.Int64Builder).Append(rand.Int64())
		b.Field(2).(*array.StringBuilder).Append("a short text")
	}
	return Write{Rows: b.NewRecordBatch(), Columns: version, WriterID: -1, Sequence: -1}
}

// load writes every key once.
func (r *rig) load(keys int64) {
	var last *Pending
	for first := int64(0); first < keys; first += benchRows {
		last = r.submit(benchWrite(func(i int64) int64 { return first + i }))
	}
	require.NoError(r.t, last.Wait(r.t.Context()))
}

// BenchmarkBesidePebble upserts and looks up batches of random keys among a million. Bare Pebble has the same options and
// a memtable as large as the buffer, and does a Get and, for upserts, a Set per key, with one commit per batch.
func BenchmarkBesidePebble(b *testing.B) {
	const keys = 1_000_000
	r := newRig(b, b.TempDir(), protocol.Options{})
	r.load(keys)
	require.NoError(b, r.rows.flush(b.Context()))
	dir := b.TempDir() + "/bare"
	require.NoError(b, r.db.pebble.Checkpoint(dir))
	options := r.o.Env.pebbleOptions(func(err error) { b.Error(err) })
	options.MemTableSize = uint64(r.rows.bufferBytes)
	db, err := pebble.Open(dir, options)
	require.NoError(b, err)
	defer func() { require.NoError(b, db.Close()) }()

	writes := make([]Write, b.N)
	for i := range writes {
		writes[i] = benchWrite(func(int64) int64 { return rand.Int64N(keys) })
	}
	rate := func(each func(Write)) float64 {
		began := time.Now()
		for _, w := range writes {
			each(w)
		}
		require.NoError(b, r.life.await(b.Context(), r.changelog.prewrite.drained()))
		return float64(b.N*benchRows) / time.Since(began).Seconds()
	}
	bare := func(write bool) float64 {
		return rate(func(w Write) {
			batch, key := db.NewBatch(), make([]byte, 8)
			for _, k := range w.Rows.Column(0).(*array.Int64).Values() {
				binary.BigEndian.PutUint64(key, uint64(k)^1<<63)
				value, closer, err := db.Get(key)
				if err == nil && write {
					err = batch.Set(key, value, nil)
				}
				if err != nil || closer.Close() != nil {
					b.Fatal(err)
				}
			}
			require.NoError(b, batch.Commit(pebble.NoSync))
		})
	}
	bareUpserts, bareLookups := bare(true), bare(false)
	upserts := rate(func(w Write) { r.submit(w) })
	lookups := rate(func(w Write) {
		found, err := r.Lookup(array.NewRecordBatch(version.At([]int{0}).Schema, w.Rows.Columns()[:1], benchRows), MaxResultBytes)
		require.NoError(b, err)
		require.EqualValues(b, benchRows, found.NumRows())
	})
	b.ReportMetric(upserts, "upserts/s")
	b.ReportMetric(upserts/bareUpserts, "upserts-of-bare(min0.5)")
	b.ReportMetric(lookups, "lookups/s")
	b.ReportMetric(lookups/bareLookups, "lookups-of-bare(min0.6)")
}

// BenchmarkRandomUpdates updates random keys among a million in one of so many tablets, whose number decides the size of its
// buffer. It reports the bytes that flushes and compactions write for each byte that is flushed.
func BenchmarkRandomUpdates(b *testing.B) {
	const keys = 1_000_000
	for _, tablets := range []int{1, 64} {
		b.Run(fmt.Sprint("tablets=", tablets), func(b *testing.B) {
			r := newRig(b, b.TempDir(), protocol.Options{})
			r.options.Tablets = tablets
			require.NoError(b, r.reopen())
			r.load(keys)
			before := r.db.pebble.Metrics()
			for b.Loop() {
				r.submit(benchWrite(func(int64) int64 { return rand.Int64N(keys) }))
			}
			after := r.db.pebble.Metrics()
			flushed := after.Levels[0].TableBytesFlushed - before.Levels[0].TableBytesFlushed
			flushed += after.Total().TableBytesIngested - before.Total().TableBytesIngested
			compacted := after.Total().TableBytesCompacted - before.Total().TableBytesCompacted
			b.ReportMetric(float64(b.N*benchRows)/b.Elapsed().Seconds(), "upserts/s")
			b.ReportMetric(float64(flushed+compacted)/float64(flushed), "write-amplification")
		})
	}
}

// BenchmarkRecovery opens a tablet without local files, from a store in memory, after each key was written so many times.
func BenchmarkRecovery(b *testing.B) {
	for _, c := range []struct{ keys, history int64 }{{1e6, 1}, {1e6, 5}, {1e7, 1}, {1e7, 3}} {
		b.Run(fmt.Sprintf("keys=%d/history=%d", c.keys, c.history), func(b *testing.B) {
			r := newRig(b, b.TempDir(), protocol.Options{})
			for range c.history {
				r.load(c.keys)
			}
			require.NoError(b, r.Snapshot(b.Context()))
			r.close()
			for b.Loop() {
				require.NoError(b, r.reopen())
				require.NoError(b, r.local.awaitDownload(b.Context()))
				b.StopTimer()
				r.close()
				b.StartTimer()
			}
			b.ReportMetric(float64(r.counters.RestoredBytes.Load())/1e6/float64(b.N), "snapshot-MB")
		})
	}
}

// BenchmarkFailover opens a tablet without local files, with 40 ms a request, and then looks up one random key and upserts another. Its
// times count from the start of the open. A tenth of the rows were updated, so that a key is within files of several levels. It needs
// twice the size on the disk.
func BenchmarkFailover(b *testing.B) {
	for _, megabytes := range []int64{50, 5000} {
		b.Run(fmt.Sprintf("MB=%d", megabytes), func(b *testing.B) {
			objects, err := dir.Open(vfs.OS(), b.TempDir())
			require.NoError(b, err)
			b.Cleanup(func() { require.NoError(b, objects.Close()) })
			r, store := newRig(b, b.TempDir(), protocol.Options{}), faultstore.New(objects, nil)
			r.options.Objects = store
			require.NoError(b, r.reopen())
			keys := megabytes * 1e6 / wideRowBytes
			r.loadWide(keys)
			r.close()
			store.SetInjector(distant)
			r.fixture.Objects.SetInjector(distant)
			var lookup, upsert, download time.Duration
			for b.Loop() {
				began := time.Now()
				require.NoError(b, r.reopen())
				require.Len(b, r.lookup("k", fmt.Sprintf("[%d]", rand.Int64N(keys))), 1)
				lookup += time.Since(began)
				r.upsert("k n", fmt.Sprintf("[%d,-1]", rand.Int64N(keys)))
				upsert += time.Since(began)
				require.NoError(b, r.local.awaitDownload(b.Context()))
				download += time.Since(began)
				r.close()
			}
			b.ReportMetric(float64(lookup.Milliseconds())/float64(b.N), "lookup-ms")
			b.ReportMetric(float64(upsert.Milliseconds())/float64(b.N), "upsert-ms")
			b.ReportMetric(float64(r.counters.RestoredBytes.Load())/1e6/download.Seconds(), "download-MB/s")
		})
	}
}

// loadWide stores a snapshot without writing its rows to the changelog, which is in memory.
func (r *rig) loadWide(keys int64) {
	load := func(w Write) {
		each := func(_ context.Context, use func(arrow.RecordBatch) error) error { return use(w.Rows) }
		require.NoError(r.t, r.rows.load(r.t.Context(), &Copy{Each: each}))
	}
	for first := int64(0); first < keys; first += benchRows {
		load(wideWrite(first, first+benchRows, 1, 0))
	}
	require.NoError(r.t, r.rows.flush(r.t.Context()))
	step := keys / benchRows
	for first := range step / 10 {
		load(wideWrite(first, keys, step, 1))
	}
	r.upsert("k n", "[0,1]")
	require.NoError(r.t, r.Snapshot(r.t.Context()))
}
