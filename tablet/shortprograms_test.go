package tablet_test

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/tablet"
)

// runShortProgram opens a store, appends a row with a new writer id, and closes the store.
func runShortProgram(t testing.TB, location string, o tablet.Options) tablet.Stats {
	ctx := context.Background()
	store, err := tablet.Open(ctx, location, o)
	require.NoError(t, err)
	log, err := store.Tablet(ctx, "trips", tripConfig)
	require.NoError(t, err)
	writer, err := store.NewWriterID(ctx)
	require.NoError(t, err)
	_, err = log.Append(ctx, trip("Oslo"), tablet.AppendOptions{Writer: writer})
	require.NoError(t, err)
	require.NoError(t, store.Close(ctx))
	return store.Stats()
}

func usedCPU(b *testing.B) time.Duration {
	var usage syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkShortPrograms runs 2,000 programs on one directory, and prints what one has cost in each quarter, and among the first 100.
func BenchmarkShortPrograms(b *testing.B) {
	for b.Loop() {
		directory, done := b.TempDir(), 0
		for _, end := range []int{100, 500, 1000, 1500, 2000} {
			var sum tablet.Stats
			began, count := usedCPU(b), int64(end-done)
			for ; done < end; done++ {
				stats := runShortProgram(b, directory, tablet.Options{})
				sum.Requests += stats.Requests
				sum.BytesRead += stats.BytesRead
				sum.BytesWritten += stats.BytesWritten
			}
			fmt.Printf("up to %d: %.1f ms of CPU, %d requests, %d bytes read, %d written\n",
				end, (usedCPU(b)-began).Seconds()*1000/float64(count), sum.Requests/count, sum.BytesRead/count, sum.BytesWritten/count)
		}
	}
}
