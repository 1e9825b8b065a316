// Libraries measures the CPU time of kafkalog and tablet through their documented calls. Each row stands beside its floor, a loop that
// only writes, reads or copies the same bytes, and the two take turns.
//
//	go run ./bench/libraries [-run REGEXP] [-rounds N] [-cpuprofile FILE]
//
// It needs 500 MB in TMPDIR.
package main

import (
	"context"
	"flag"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime"
	"runtime/pprof"
	"slices"
	"syscall"
	"time"

	"github.com/tidemark-io/tidemark/interop/bench/figure"
)

// A row is measured in an empty directory.
type row struct {
	name    string
	measure func(dir string) (work, floor cost)
}

// cost is the CPU time, elapsed time and allocations of one operation, for the whole process.
type cost struct{ micros, elapsedMicros, allocations float64 }

var (
	rows       []row
	ctx        = context.Background()
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	// sink keeps the compiler from dropping work.
	sink int
)

func main() {
	pattern := flag.String("run", "", "measure only the rows that match")
	rounds := flag.Int("rounds", 7, "how often each row is measured; the medians are printed")
	profile := flag.String("cpuprofile", "", "write a CPU profile, in which the measured parts have the label measured=yes")
	flag.Parse()
	if *profile != "" {
		check(pprof.StartCPUProfile(must(os.Create(*profile))))
		defer pprof.StopCPUProfile()
	}
	wanted := regexp.MustCompile(*pattern)
	defer runtime.KeepAlive(&sink)
	fmt.Printf("%-52s %10s %10s %8s %12s %12s %10s %8s\n", "", "CPU µs", "floor µs", "ratio", "allocations", "elapsed µs", "floor µs", "ratio")
	for _, r := range rows {
		if wanted.MatchString(r.name) {
			r.run(*rounds)
		}
	}
}

func (r row) run(rounds int) {
	columns := []string{"CPU µs", "floor µs", "ratio", "allocations", "elapsed µs", "elapsed floor µs", "elapsed ratio"}
	values := make([][]float64, len(columns))
	for range rounds {
		dir := must(os.MkdirTemp("", "libraries"))
		work, floor := r.measure(dir)
		check(os.RemoveAll(dir))
		allocations := math.Round(10*work.allocations) / 10 // a few for a whole round are none for a batch
		for i, value := range []float64{
			work.micros, floor.micros, work.micros / floor.micros, allocations,
			work.elapsedMicros, floor.elapsedMicros, work.elapsedMicros / floor.elapsedMicros,
		} {
			values[i] = append(values[i], value)
			figure.Add(r.name, columns[i], value)
		}
	}
	median := func(column int) float64 { return slices.Sorted(slices.Values(values[column]))[rounds/2] }
	fmt.Printf("%-52s %10.3f %10.3f %8.2f %12.2f %12.3f %10.3f %8.2f\n",
		r.name, median(0), median(1), median(2), median(3), median(4), median(5), median(6))
}

// measure runs work, which makes n operations.
func measure(n int, work func()) cost {
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	began, usedBefore := time.Now(), processTime()
	pprof.Do(ctx, pprof.Labels("measured", "yes"), func(context.Context) { work() })
	elapsed, used := time.Since(began), processTime()-usedBefore
	runtime.ReadMemStats(&after)
	return cost{
		micros: used.Seconds() * 1e6 / float64(n), elapsedMicros: elapsed.Seconds() * 1e6 / float64(n),
		allocations: float64(after.Mallocs-before.Mallocs) / float64(n),
	}
}

func repeat(n int, operation func()) cost {
	return measure(n, func() {
		for range n {
			operation()
		}
	})
}

// processTime is user and system time.
func processTime() time.Duration {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// noise returns bytes that do not compress.
func noise(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(rand.Uint32())
	}
	return b
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
