//go:build unix

package laketable_test

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/compress"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/vfs"
)

// cpuTime returns the processor time that run takes, in all goroutines.
func cpuTime(run func()) time.Duration {
	used := func() time.Duration {
		var usage syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	before := used()
	run()
	return used() - before
}

// python runs a function of testdata/peers.py in one of the environments of interop/setup.sh.
func python(b *testing.B, environment string, args ...string) string {
	cache := os.Getenv("INTEROP_CACHE")
	if cache == "" {
		b.Skip("set INTEROP_CACHE to the directory that interop/setup.sh has filled")
	}
	command := exec.Command(filepath.Join(cache, environment, "bin", "python"), append([]string{"testdata/peers.py"}, args...)...)
	command.Stderr = os.Stderr
	out, err := command.Output()
	require.NoError(b, err)
	return strings.TrimSpace(string(out))
}

// flights returns the 336,776 flights in 50 batches, their size, and the Arrow file that has them.
func flights(b *testing.B) (batches []arrow.RecordBatch, bytes int64, path string) {
	path = filepath.Join(b.TempDir(), "flights.arrow")
	python(b, "venv", "flights", path)
	file, err := os.Open(path)
	require.NoError(b, err)
	defer file.Close()
	reader, err := ipc.NewReader(file)
	require.NoError(b, err)
	for reader.Next() {
		reader.RecordBatch().Retain()
		batches = append(batches, reader.RecordBatch())
	}
	info, err := file.Stat()
	require.NoError(b, err)
	return batches, info.Size(), path
}

func BenchmarkFlightsOnOneCore(b *testing.B) {
	batches, bytes, _ := flights(b)
	rate := func(b *testing.B, run func()) {
		b.SetBytes(bytes)
		cpu := cpuTime(func() {
			for b.Loop() {
				run()
			}
		})
		b.ReportMetric(float64(bytes)*float64(b.N)/1e6/cpu.Seconds(), "MB/cpu-s")
	}
	f := newFixture(b, batches[0].Schema())
	var log []laketable.Batch
	offset := int64(0)
	for _, rows := range batches {
		log = append(log, laketable.Batch{Rows: rows, Offset: offset, Time: offset})
		offset += rows.NumRows()
	}
	b.Run("arrow-go alone", func(b *testing.B) {
		rate(b, func() {
			zstd := parquet.NewWriterProperties(parquet.WithCompression(compress.Codecs.Zstd))
			w, err := pqarrow.NewFileWriter(batches[0].Schema(), io.Discard, zstd, pqarrow.DefaultWriterProps())
			require.NoError(b, err)
			for _, rows := range batches {
				require.NoError(b, w.WriteBuffered(rows))
			}
			require.NoError(b, w.Close())
		})
	})
	b.Run("append", func(b *testing.B) { rate(b, func() { f.write(first, log...) }) })
	f.commit(f.write(first, log...))
	b.Run("read", func(b *testing.B) {
		rate(b, func() { f.read(first, laketable.ReadOptions{To: offset, Columns: f.newest(), Times: true}) })
	})
}

// BenchmarkSortedFlights gives the CPU time that each step takes for a row, with the flights of three years in five rounds.
func BenchmarkSortedFlights(b *testing.B) {
	batches, _, _ := flights(b)
	for b.Loop() {
		f := newFixture(b, batches[0].Schema())
		f.def.SortBy = []string{"tailnum"}
		f.sortIn(0)
		var rows int64
		measure := func(step string, run func()) {
			cpu := cpuTime(run)
			b.ReportMetric(float64(cpu)/float64(rows), step+"-ns/row")
		}
		measure("round", func() {
			for round := range slices.Chunk(slices.Repeat(batches, 3), 30) {
				var log []laketable.Batch
				for _, batch := range round {
					log = append(log, laketable.Batch{Rows: batch, Offset: rows, Time: rows})
					rows += batch.NumRows()
				}
				f.commit(f.write(first, log...))
			}
		})
		measure("merge", func() { require.Positive(b, f.maintain(0)) })
		measure("read", func() { f.read(first, laketable.ReadOptions{To: rows, Columns: f.newest(), Times: true}) })
	}
}

// BenchmarkFlightsIn500Rounds compares the table with DuckDB's zstd Parquet file of the same rows.
func BenchmarkFlightsIn500Rounds(b *testing.B) {
	batches, _, path := flights(b)
	for b.Loop() {
		root := b.TempDir()
		store, err := dir.Open(vfs.OS(), root)
		require.NoError(b, err)
		f := newFixture(b, batches[0].Schema())
		f.use(laketable.Storage{Store: store, Prefix: "t", URL: "file://" + root + "/t"}, "")
		var rewritten int64
		cpu := cpuTime(func() {
			for round := range 500 {
				f.now = f.now.Add(time.Minute)
				f.append(first, batches[round%len(batches)])
				rewritten += f.maintain(0)
			}
		})
		var fileBytes, tableSeconds, fileSeconds float64
		_, err = fmt.Sscan(python(b, "venv-lake", "compare", path, f.table.MetadataURL()), &fileBytes, &tableSeconds, &fileSeconds)
		require.NoError(b, err)
		stats := f.table.Stats()
		b.ReportMetric(cpu.Seconds(), "cpu-s")
		b.ReportMetric(float64(stats.DataFiles), "files")
		b.ReportMetric(float64(stats.Bytes)/1e6, "MB")
		b.ReportMetric(float64(rewritten)/float64(stats.Bytes), "rewrites/byte")
		b.ReportMetric(float64(stats.Bytes)/fileBytes, "bytes/duckdb")
		b.ReportMetric(tableSeconds*1000, "query-cpu-ms")
		b.ReportMetric(tableSeconds/fileSeconds, "query/one-file")
	}
}

// awaitCompactions lets a benchmark count the index's background work where it was caused.
func awaitCompactions(index *laketable.Index) {
	for range time.Tick(50 * time.Millisecond) {
		if !index.IsCompacting() {
			return
		}
	}
}

// BenchmarkKeyedRound updates 10,000 random keys in each round, which includes its maintenance.
func BenchmarkKeyedRound(b *testing.B) {
	for _, keys := range []int64{1_000_000, 10_000_000} {
		b.Run(fmt.Sprint(keys), func(b *testing.B) {
			f, r := newFixture(b, pairs, "k"), rand.New(rand.NewPCG(7, 7))
			f.newIndex(b.TempDir())
			store := faultstore.New(f.storage.Store, nil)
			f.use(laketable.Storage{Store: store, Prefix: f.storage.Prefix, URL: f.storage.URL}, "")
			next := int64(0)
			change, err := f.table.Replace(f.ctx, f.def, first, func(context.Context) (laketable.Batch, error) {
				if next == keys {
					return laketable.Batch{}, io.EOF
				}
				next += 10_000
				return laketable.Batch{Rows: pairRows(10_000, keysFrom(next-10_000))}, nil
			}, keys)
			require.NoError(b, err)
			f.commit(change)
			round := func() {
				f.append(first, pairRows(10_000, func(int) int64 { return r.Int64N(keys) }))
				f.maintain(0)
			}
			indexing := cpuTime(func() {
				round()
				awaitCompactions(f.index)
			})
			requests := store.Calls()
			cpu := cpuTime(func() {
				for b.Loop() {
					round()
				}
				awaitCompactions(f.index)
			})
			require.Equal(b, keys, f.table.Stats().Rows)
			b.ReportMetric(float64(store.Calls()-requests)/float64(b.N), "store-calls/round")
			b.ReportMetric(indexing.Seconds(), "index-cpu-s")
			b.ReportMetric(cpu.Seconds()*1000/float64(b.N), "cpu-ms/round")
		})
	}
}

// BenchmarkWeekOfLoads commits a row and compacts each second, as loads make a table with a week of history do, and reports the
// largest metadata file and the files in the store during the last hour. Thinning leaves only one snapshot of an hour that is
// past, so unless LAKE_EVERY_SECOND is set, all but the last 140 minutes have a commit every ten minutes.
func BenchmarkWeekOfLoads(b *testing.B) {
	const week = 7 * 24 * time.Hour
	for b.Loop() {
		f := newFixture(b, pairs)
		f.def.History = week
		var sweeper laketable.Sweeper
		largest := 0
		for left := week + 2*time.Hour; left > 0; {
			step := time.Second
			if left > 140*time.Minute && os.Getenv("LAKE_EVERY_SECOND") == "" {
				step = 10 * time.Minute
			}
			f.now = f.now.Add(step)
			left -= step
			f.append(first, pairRows(1, keysFrom(f.table.Offset(first))))
			f.maintain(0)
			_, err := sweeper.Sweep(f.ctx, f.table, f.policy)
			require.NoError(b, err)
			largest = max(largest, len(f.table.Metadata()))
			if left < time.Hour && left%(20*time.Minute) == 0 {
				b.ReportMetric(float64(len(f.keys())), fmt.Sprintf("objects-%.0fmin-before-end", left.Minutes()))
			}
		}
		b.ReportMetric(float64(largest)/1000, "metadata-kB")
		b.ReportMetric(float64(f.table.Stats().Snapshots), "snapshots")
		b.ReportMetric(float64(f.table.Stats().DataFiles), "data-files")
	}
}

// BenchmarkThreeYearsOfHours opens a table of 20 columns that has a file for each of 26,280 partitions, with the cache of statistics
// that a memory limit of 256 MiB gives. It reports the heap beside the estimate, and the CPU of opening it and of a small round.
func BenchmarkThreeYearsOfHours(b *testing.B) {
	const hours = 3 * 365 * 24
	columns := "ts timestamp(ms)"
	for i := range 19 {
		columns += fmt.Sprintf(", c%d string", i)
	}
	f := newFixture(b, arrowtest.Schema(columns))
	f.def.PartitionBy = []laketable.PartitionField{{Column: "ts", Period: "hour"}}
	row := f.rows("[0" + strings.Repeat(`,"a value of 20 bytes."`, 19) + "]")
	f.commit()
	var changes []laketable.Change
	written := f.write(first, f.batch(first, row))
	for hour := range int64(hours) { // only the manifests are read, so the files need not exist
		file := written.Added[0]
		file.Name = fmt.Sprintf("data/00000002-%d-0-0-1700000000000-%016x.parquet", hour, hour)
		change := written
		change.Bucket = laketable.Bucket{Partition: hour}
		change.Added = []laketable.File{file}
		changes = append(changes, change)
	}
	f.commit(changes...)
	pointer := f.table.Pointer()
	heap := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}
	for b.Loop() {
		f.table = nil
		f.storage.Metrics = laketable.NewMetricsCache(2 << 20)
		before := heap()
		b.ReportMetric(cpuTime(func() { f.use(f.storage, pointer) }).Seconds(), "open-cpu-s")
		b.ReportMetric((heap()-before)/1e6, "heap-MB")
		b.ReportMetric(float64(f.table.MemoryBytes()+f.storage.Metrics.Bytes())/1e6, "estimate-MB")
		b.ReportMetric(float64(len(f.table.Metadata()))/1000, "metadata-kB")
		round := cpuTime(func() { f.append(laketable.Bucket{Partition: hours}, row) })
		b.ReportMetric(round.Seconds()*1000, "commit-cpu-ms")
	}
}
