//go:build peers

package heavy

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/bench/figure"
	"github.com/tidemark-io/tidemark/interop/harness"
)

const (
	flussVersion                 = "1.0.0"
	logBatchRows, keyedBatchRows = 20_000, 5_000
	// In the table wideTable, a row's page is random text of widePageBytes.
	wideTable, widePageBytes, wideBatchRows = "wide", 1000, 1000
	smallLimitMiB                           = 256
)

var flussScale = flag.Float64("fluss.scale", 1, "multiplies the rows of BenchmarkFluss, BenchmarkWriters and BenchmarkKeys")

func scaled(rows int64) int64 { return int64(float64(rows) * *flussScale) }

// tableStep is one operation on the rows numbered from first, in a table of one bucket. A log table has no keys.
type tableStep struct {
	operation, table  string
	first, rows, keys int64
}

// tableFigures prints the results as lines of a Markdown table, and compares what the servers have returned.
type tableFigures struct{ sums map[tableStep]int64 }

func (*tableFigures) add(s tableServer, what string, value float64) {
	fmt.Printf("| %s | %s | %.3f |\n", what, s.name, value)
	figure.Add(what, s.name, value)
}

// settle returns the CPU time of a server once its background work has ended, or after 15 s.
func settle(b *testing.B, s tableServer) time.Duration {
	const interval = 400 * time.Millisecond
	used := harness.CPU(b, s.pid)
	for deadline := time.Now().Add(15 * time.Second); time.Now().Before(deadline); {
		<-time.After(interval)
		before := used
		used = harness.CPU(b, s.pid)
		if used-before <= interval/20 {
			break
		}
	}
	return used
}

// measure runs a step. The CPU time includes the background work that follows it.
func (f *tableFigures) measure(b *testing.B, s tableServer, step tableStep) {
	earlier := storeTraffic(b, s)
	before := settle(b, s)
	began := time.Now()
	sum := s.run(step)
	elapsed := time.Since(began)
	cpu := settle(b, s) - before
	if other, known := f.sums[step]; known {
		require.Equal(b, other, sum, "the servers return different rows")
	}
	f.sums[step] = sum
	rows := float64(step.rows)
	f.add(s, step.operation+", CPU µs", cpu.Seconds()*1e6/rows)
	f.add(s, step.operation+", thousand/s", rows/elapsed.Seconds()/1000)
	if traffic := storeTraffic(b, s); traffic != nil {
		f.add(s, step.operation+", bytes to the store", (traffic["sent_bytes"]-earlier["sent_bytes"])/rows)
		f.add(s, step.operation+", requests for a million", (traffic["requests"]-earlier["requests"])*1e6/rows)
	}
}

// storedMiB is the disk space of the files below dir.
func storedMiB(b *testing.B, dir string) float64 {
	blocksOf := map[uint64]int64{} // by inode, since both servers use hard links
	require.NoError(b, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err == nil {
			stat := info.Sys().(*syscall.Stat_t)
			blocksOf[stat.Ino] = stat.Blocks
		}
		return err
	}))
	var blocks int64
	for _, n := range blocksOf {
		blocks += n
	}
	return float64(blocks) * 512 / (1 << 20)
}

// logTable appends rows and scans them, after doing both with another table to warm a JVM up.
func (f *tableFigures) logTable(b *testing.B, s tableServer) {
	rows, warmUp := scaled(12_000_000), scaled(8_000_000)
	s.run(tableStep{operation: "create", table: "warm"})
	s.run(tableStep{operation: "append", table: "warm", rows: warmUp})
	s.run(tableStep{operation: "scan", table: "warm", rows: warmUp})
	s.run(tableStep{operation: "create", table: "events"})
	f.measure(b, s, tableStep{operation: "append", table: "events", rows: rows})
	f.add(s, "log, stored MiB", storedMiB(b, s.dir))
	f.measure(b, s, tableStep{operation: "scan", table: "events", rows: rows})
	f.add(s, "log, peak MiB", harness.PeakMiB(b, s.pid))
}

// keyedTable inserts each key, then updates and looks up random ones. The first fifth of each warms a JVM up.
func (f *tableFigures) keyedTable(b *testing.B, s tableServer) {
	keys, stored := scaled(2_000_000), storedMiB(b, s.dir)
	s.run(tableStep{operation: "create", table: "keyed", keys: keys})
	first := int64(0)
	for _, step := range []tableStep{{operation: "insert", rows: keys}, {operation: "upsert", rows: keys * 5 / 8}, {operation: "lookup", rows: keys * 3 / 8}} {
		warmUp := step.rows / 5
		s.run(tableStep{step.operation, "keyed", first, warmUp, keys})
		f.measure(b, s, tableStep{step.operation, "keyed", first + warmUp, step.rows - warmUp, keys})
		first += step.rows
	}
	f.add(s, "keys, stored MiB", storedMiB(b, s.dir)-stored)
	f.add(s, "keys, peak MiB", harness.PeakMiB(b, s.pid))
}

// largeKeyedTable loads rows of ten times smallLimitMiB in the order of their keys, and then updates and looks up random ones.
// It updates as many rows as the table has, so that both servers compact.
func (f *tableFigures) largeKeyedTable(b *testing.B, s tableServer) {
	keys, uses := scaled(10*smallLimitMiB<<20/widePageBytes), scaled(200_000)
	s.name += ", large"
	s.run(tableStep{operation: "create", table: wideTable, keys: keys})
	f.measure(b, s, tableStep{operation: "load", table: wideTable, rows: keys, keys: keys})
	f.measure(b, s, tableStep{operation: "upsert", table: wideTable, first: keys, rows: keys, keys: keys})
	s.run(tableStep{operation: "lookup", table: wideTable, first: 2 * keys, rows: uses / 4, keys: keys}) // warms a JVM up
	f.measure(b, s, tableStep{operation: "lookup", table: wideTable, first: 2*keys + uses, rows: uses, keys: keys})
	f.add(s, "stored MiB", storedMiB(b, s.dir))
	f.add(s, "peak MiB", harness.PeakMiB(b, s.pid))
}

// BenchmarkFluss runs the same rows through Apache Fluss and Tidemark, each with default settings and its own client, and
// prints a table. Fluss syncs only in the part "synced", and its ZooKeeper and both servers share one JVM. Run it on Linux with -benchtime 1x;
// a pattern such as Fluss/tidemark/keys runs a part. For the part "large", Tidemark has a memory limit of a tenth of the rows.
// Fluss has no such setting, so compare the peaks of memory.
func BenchmarkFluss(b *testing.B) {
	f := &tableFigures{sums: map[tableStep]int64{}}
	b.Run("fluss", func(b *testing.B) {
		s := startFluss(b, false)
		b.Run("log", func(b *testing.B) { f.logTable(b, s) })
		b.Run("keys", func(b *testing.B) { f.keyedTable(b, s) })
	})
	b.Run("synced", func(b *testing.B) {
		s := startFluss(b, true)
		s.name = "Fluss with syncs"
		b.Run("log", func(b *testing.B) { f.logTable(b, s) })
		b.Run("keys", func(b *testing.B) { f.keyedTable(b, s) })
	})
	b.Run("tidemark", func(b *testing.B) {
		process := startTidemark(b)
		s := driveTidemark(b, process)
		b.Run("log", func(b *testing.B) { f.logTable(b, s) })
		b.Run("keys", func(b *testing.B) {
			f.keyedTable(b, s)
			require.NoError(b, process.Kill())
			began := time.Now()
			require.NoError(b, process.Start(b.Context()))
			driveTidemark(b, process).run(tableStep{operation: "lookup", table: "keyed", rows: 1, keys: 1})
			f.add(s, "from kill -9 to a lookup, s", time.Since(began).Seconds())
		})
	})
	b.Run("doput", func(b *testing.B) {
		s := drivePlainFlight(b, startTidemark(b))
		b.Run("log", func(b *testing.B) { f.logTable(b, s) })
	})
	b.Run("large", func(b *testing.B) {
		b.Run("fluss", func(b *testing.B) { f.largeKeyedTable(b, startFluss(b, false)) })
		b.Run("tidemark", func(b *testing.B) {
			f.largeKeyedTable(b, driveTidemark(b, startTidemark(b, "--memory-limit", fmt.Sprintf("%dMiB", smallLimitMiB))))
		})
	})
}
