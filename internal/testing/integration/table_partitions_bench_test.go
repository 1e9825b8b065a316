package integration

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var fourNumbers = arrowtest.Schema("day int64, a int64, b int64, c int64")

// randomDays returns rows whose first column is below days.
func randomDays(rows, days int) arrow.RecordBatch {
	builder := array.NewRecordBuilder(memory.DefaultAllocator, fourNumbers)
	for _, column := range builder.Fields() {
		for range rows {
			column.(*array.Int64Builder).Append(rand.Int64N(int64(days)))
		}
	}
	return builder.NewRecordBatch()
}

func processCPU(b *testing.B) time.Duration {
	runtime.GC()
	return usedCPU(b)
}

func usedCPU(b *testing.B) time.Duration {
	var usage syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkTable_PartitionedWrite writes 1,000 rows to each of one and ten years of days, in random order. The CPU time is that
// of client and server together.
func BenchmarkTable_PartitionedWrite(b *testing.B) {
	const rowsPerDay, batchRows = 1000, 10_000
	for _, days := range []int{365, 3650} {
		b.Run(fmt.Sprint(days, "days"), func(b *testing.B) {
			client, err := tableclient.Dial(newTableBench(b).address)
			require.NoError(b, err)
			defer func() { _ = client.Close() }()
			rows, tables, began := randomDays(batchRows, days), 0, processCPU(b)
			for b.Loop() {
				tables++
				table, err := client.CreateTable(b.Context(), fmt.Sprint("t", tables), fourNumbers, protocol.Options{PartitionBy: []string{"day"}})
				require.NoError(b, err)
				w, err := client.NewWriter(b.Context(), table.Name, tableclient.WriterOptions{Gather: true})
				require.NoError(b, err)
				for range days * rowsPerDay / batchRows {
					require.NoError(b, w.Write(rows))
				}
				require.NoError(b, w.Close())
			}
			b.ReportMetric(float64((processCPU(b)-began).Microseconds())/float64(tables*days), "cpu-µs/partition")
		})
	}
}

// BenchmarkTable_PartitionedPut sends the rows of [BenchmarkPartitionedWrite] with a plain DoPut, as pyarrow does, so that the server
// routes them batch by batch.
func BenchmarkTable_PartitionedPut(b *testing.B) {
	const rowsPerDay, batchRows = 1000, 10_000
	for _, days := range []int{365, 3650} {
		b.Run(fmt.Sprint(days, "days"), func(b *testing.B) {
			f := newTableBench(b)
			client, err := tableclient.Dial(f.address)
			require.NoError(b, err)
			defer func() { _ = client.Close() }()
			batches := slices.Repeat([]arrow.RecordBatch{randomDays(batchRows, days)}, days*rowsPerDay/batchRows)
			tables, began := 0, processCPU(b)
			for b.Loop() {
				tables++
				name := fmt.Sprint("t", tables)
				_, err := client.CreateTable(b.Context(), name, fourNumbers, protocol.Options{PartitionBy: []string{"day"}})
				require.NoError(b, err)
				require.NoError(b, putBatches(b.Context(), f.ours, pathDescriptor(name), "", batches...))
			}
			b.ReportMetric(float64((processCPU(b)-began).Microseconds())/float64(tables*days), "cpu-µs/partition")
		})
	}
}

// BenchmarkTable_SmallWritesReadBack reads 50,000 rows that were written one at a time, as stored and merged, beside the same rows
// in one batch.
func BenchmarkTable_SmallWritesReadBack(b *testing.B) {
	const total = 50_000
	f, ctx, rows := newTableBench(b), b.Context(), randomDays(total, 1000)
	single := make([]arrow.RecordBatch, total)
	for i := range single {
		single[i] = rows.NewSlice(int64(i), int64(i+1))
	}
	require.NoError(b, errors.Join(putBatches(ctx, f.ours, pathDescriptor("large"), "", rows), putBatches(ctx, f.ours, pathDescriptor("small"), "", single...)))
	read := func(table string, stored bool) func() error {
		descriptor := &flight.FlightDescriptor{Type: flight.DescriptorCMD, Cmd: fmt.Appendf(nil, `{"op":"read","path":[%q],"stored_batches":%t}`, table, stored)}
		return func() error {
			info, err := f.ours.GetFlightInfo(ctx, descriptor)
			if err != nil {
				return err
			}
			return readTicket(ctx, f.ours, string(info.Endpoint[0].Ticket.Ticket), ignore)
		}
	}
	seconds := alternate(b, read("large", false), read("small", false), read("small", true))
	for i, unit := range []string{"large-ms", "merged-ms", "stored-ms"} {
		b.ReportMetric(seconds[i]*1000, unit)
	}
	const rounds = 50
	for _, table := range []string{"large", "small"} {
		began := processCPU(b)
		for range rounds {
			require.NoError(b, read(table, false)())
		}
		b.ReportMetric((usedCPU(b)-began).Seconds()*1000/rounds, table+"-cpu-ms")
	}
}
