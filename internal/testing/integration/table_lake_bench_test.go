package integration

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// BenchmarkTable_AppendsDuringLakeRounds compares the latency of small appends during a backfill with that just before it.
func BenchmarkTable_AppendsDuringLakeRounds(b *testing.B) {
	const copies = 8 // of the batches in the table that is backfilled
	f, ctx := newTableBench(b), b.Context()
	client, err := tableclient.Dial(f.address)
	require.NoError(b, err)
	defer func() { _ = client.Close() }()
	newWriter := func(table string, options protocol.Options) *tableclient.Writer {
		_, err := client.CreateTable(ctx, table, f.batches[0].Schema(), options)
		require.NoError(b, err)
		w, err := client.NewWriter(ctx, table, tableclient.WriterOptions{Compression: "none"})
		require.NoError(b, err)
		return w
	}
	small, rows := newWriter("small", protocol.Options{Lake: true}), f.batches[0].NewSlice(0, 10)
	defer func() { require.NoError(b, small.Close()) }()
	appendUntil := func(ctx context.Context) (latencies []time.Duration) {
		for ctx.Err() == nil {
			began := time.Now()
			require.NoError(b, errors.Join(small.Write(rows), small.Flush()))
			latencies = append(latencies, time.Since(began))
		}
		return latencies
	}
	var quiet, busy []time.Duration
	var took, cpu time.Duration
	for b.Loop() {
		big := newWriter("big", protocol.Options{})
		for _, batch := range slices.Repeat(f.batches, copies) {
			require.NoError(b, big.Write(batch))
		}
		require.NoError(b, big.Close())
		before, cancel := context.WithTimeout(ctx, 5*time.Second)
		quiet = append(quiet, appendUntil(before)...)
		cancel()

		began, cpuBefore := time.Now(), processCPU(b)
		during, cancel := context.WithCancel(ctx)
		var backfill errgroup.Group
		backfill.Go(func() error {
			defer cancel()
			_, alterErr := client.AlterTable(ctx, "big", protocol.Alteration{Lake: new(true)})
			_, syncErr := client.SyncTable(ctx, "big")
			return errors.Join(alterErr, syncErr)
		})
		busy = append(busy, appendUntil(during)...)
		require.NoError(b, backfill.Wait())
		took, cpu = took+time.Since(began), cpu+processCPU(b)-cpuBefore
		require.NoError(b, client.DropTable(ctx, "big"))
	}
	for name, latencies := range map[string][]time.Duration{"quiet": quiet, "rounds": busy} {
		slices.Sort(latencies)
		b.ReportMetric(latencies[len(latencies)/2].Seconds()*1e3, name+"-p50-ms")
		b.ReportMetric(latencies[len(latencies)*99/100].Seconds()*1e3, name+"-p99-ms")
	}
	megabytes := f.megabytes * copies * float64(b.N)
	b.ReportMetric(megabytes/took.Seconds(), "backfill-MB/s")
	b.ReportMetric(megabytes/cpu.Seconds(), "backfill-MB/cpu-s")
}
