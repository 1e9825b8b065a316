//go:build !race

package flightserver

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
)

// allocated returns what this module's code, with the libraries that it calls, has allocated so far. It leaves out the copies that
// the store in memory keeps, and gRPC's frames and zstd's tables: those come from a sync.Pool, which a collection empties.
func allocated() (bytes, objects int64) {
	runtime.GC() // publishes the profile
	var records []runtime.MemProfileRecord
	n, complete := runtime.MemProfile(nil, true)
	for !complete {
		records = make([]runtime.MemProfileRecord, n+1000)
		n, complete = runtime.MemProfile(records, true)
	}
	for _, record := range records[:n] {
		var callers []string
		for _, pc := range record.Stack() {
			callers = append(callers, runtime.FuncForPC(pc-1).Name())
		}
		within := func(part string) bool {
			return slices.ContainsFunc(callers, func(name string) bool { return strings.Contains(name, part) })
		}
		if within("tidemark-io/") && !within("objstore/mem.") && !within("klauspost/") && !within("flightserver.allocated") {
			bytes += record.AllocBytes
			objects += record.AllocObjects
		}
	}
	return bytes, objects
}

func TestAnAppendAllocatesLittleButTheStoredBatch(t *testing.T) {
	defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
	builder, random := array.NewRecordBuilder(memory.DefaultAllocator, columns), rand.New(rand.NewPCG(1, 2))
	for range 20_000 {
		builder.Field(0).(*array.Int64Builder).Append(random.Int64())
		builder.Field(1).(*array.StringBuilder).Append(fmt.Sprint("person ", random.Int64()))
	}
	rows := builder.NewRecordBatch()
	for _, codec := range []arrowbatch.Codec{arrowbatch.None, arrowbatch.Zstd} {
		m, err := arrowbatch.NewMessage(rows, codec)
		require.NoError(t, err)
		run(t, func(r *rig) {
			stream, err := r.client.DoPut(r.Context(), grpc.ForceCodecV2(flightrpc.Codec{}))
			require.NoError(r, err)
			schema, frame := flightrpc.SchemaFrame(columns), flightrpc.BatchFrame(m, nil)
			schema.Descriptor = people()
			require.NoError(r, stream.SendMsg(schema))
			write := func(batches int) {
				for range batches {
					require.NoError(r, stream.SendMsg(frame))
					require.NoError(r, stream.RecvMsg(new(flight.PutResult)))
					synctest.Wait()
				}
			}
			write(3)
			runtime.MemProfileRate = 1
			const batches = 20
			bytesBefore, objectsBefore := allocated()
			write(batches)
			bytes, objects := allocated()
			runtime.MemProfileRate = 0
			require.NoError(r, stream.CloseSend())

			copies := float64(bytes-bytesBefore) / batches / float64(m.Size())
			r.Logf("codec %d: %.2f times the batch in %d objects", codec, copies, (objects-objectsBefore)/batches)
			require.InDelta(r, 1.3, copies, 0.4, "each further buffer adds at least 1")
			require.Less(r, (objects-objectsBefore)/batches, int64(800))
		})
	}
}
