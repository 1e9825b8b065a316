package integration

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
	"github.com/tidemark-io/tidemark/vfs"
)

// bareServer is an arrow-go Flight server that stores nothing.
type bareServer struct {
	flight.BaseFlightServer
	batches []arrow.RecordBatch
}

func (s *bareServer) DoGet(_ *flight.Ticket, stream flight.FlightService_DoGetServer) error {
	w := flight.NewRecordWriter(stream, ipc.WithSchema(s.batches[0].Schema()))
	for _, rows := range s.batches {
		if err := w.Write(rows); err != nil {
			return err
		}
	}
	return w.Close()
}

func (*bareServer) DoPut(stream flight.FlightService_DoPutServer) error {
	r, err := flight.NewRecordReader(stream)
	for err == nil && r.Next() {
		err = stream.Send(&flight.PutResult{})
	}
	return err
}

func (*bareServer) GetSchema(context.Context, *flight.FlightDescriptor) (*flight.SchemaResult, error) {
	return &flight.SchemaResult{}, nil
}

// tableBench is a node on a real disk beside a bare server, and batches of 20 columns.
type tableBench struct {
	address    string
	ours, bare flight.Client
	batches    []arrow.RecordBatch
	megabytes  float64
}

func newTableBench(b *testing.B) *tableBench {
	const loopback = "127.0.0.1:0"
	n, err := node.Open(b.Context(), node.Config{
		DataDir: b.TempDir(), Kafka: []node.Listener{{Listen: loopback}}, Tables: node.TableConfig{Flight: node.Listener{Listen: loopback}},
	})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, n.Close(context.Background())) })
	f := &tableBench{address: n.Addrs().Flight.String()}
	for range 40 {
		f.batches = append(f.batches, wideBatch())
		m, err := arrowbatch.NewMessage(f.batches[0], arrowbatch.None)
		require.NoError(b, err)
		f.megabytes += float64(m.Size()) / 1e6
	}
	server := flight.NewServerWithMiddleware(nil)
	require.NoError(b, server.Init(loopback))
	server.RegisterFlightService(&bareServer{batches: f.batches})
	go func() { _ = server.Serve() }()
	b.Cleanup(server.Shutdown)
	f.ours, f.bare = flight.NewClientFromConn(dialFlight(b, f.address), nil), flight.NewClientFromConn(dialFlight(b, server.Addr().String()), nil)
	return f
}

// wideBatch has 16 numbers and 4 strings per row, each of 8 bytes.
func wideBatch() arrow.RecordBatch {
	fields := make([]arrow.Field, 20)
	for c := range fields {
		fields[c] = (arrow.Field{Name: fmt.Sprint("c", c), Type: arrow.PrimitiveTypes.Int64})
		if c%5 == 4 {
			fields[c].Type = arrow.BinaryTypes.String
		}
	}
	rows := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(fields, nil))
	for _, column := range rows.Fields() {
		for range 8192 {
			if text, ok := column.(*array.StringBuilder); ok {
				text.Append("abcdefgh"[rand.IntN(4):][:4])
			} else {
				column.(*array.Int64Builder).Append(rand.Int64())
			}
		}
	}
	return rows.NewRecordBatch()
}

// alternate runs the candidates in turn, and returns the mean seconds of each.
func alternate(b *testing.B, candidates ...func() error) []float64 {
	seconds := make([]float64, len(candidates))
	for b.Loop() {
		for i, run := range candidates {
			began := time.Now()
			require.NoError(b, run())
			seconds[i] += time.Since(began).Seconds()
		}
	}
	for i := range seconds {
		seconds[i] /= float64(b.N)
	}
	return seconds
}

func BenchmarkTable_Read(b *testing.B) {
	f := newTableBench(b)
	require.NoError(b, putBatches(b.Context(), f.ours, pathDescriptor("t"), "", f.batches...))
	read := func(c flight.Client, columns string) func() error {
		ticket := fmt.Sprintf(`{"op":"tail",%s,"to":%d,"columns":[%s]}`, firstBucket, 8192*len(f.batches), columns)
		return func() error { return readTicket(b.Context(), c, ticket, ignore) }
	}
	seconds := alternate(b, read(f.bare, ""), read(f.ours, ""), read(f.ours, `"c3","c9"`))
	b.ReportMetric(f.megabytes/seconds[0], "bare-MB/s")
	b.ReportMetric(f.megabytes/seconds[1], "tail-MB/s")
	b.ReportMetric(seconds[0]/seconds[1], "of-bare(min0.7)")
	b.ReportMetric(seconds[1]/seconds[2], "2-of-20-speedup(min5)")
}

// BenchmarkTable_Write measures Tidemark last, because its uploads continue in the background.
func BenchmarkTable_Write(b *testing.B) {
	f := newTableBench(b)
	store, err := dir.Open(vfs.OS(), b.TempDir())
	require.NoError(b, err)
	defer func() { _ = store.Close() }()
	require.NoError(b, putBatches(b.Context(), f.ours, pathDescriptor("t"), "", f.batches[0]))
	batches, megabytes := slices.Repeat(f.batches, b.N), f.megabytes*float64(b.N)
	rate := func(run func() error) float64 {
		began := time.Now()
		require.NoError(b, run())
		return megabytes / time.Since(began).Seconds()
	}
	bare := rate(func() error { return putBatches(b.Context(), f.bare, pathDescriptor("t"), "", batches...) })
	object := slices.Repeat([]byte{1}, int(f.megabytes*1e6/8))
	stored := rate(func() error {
		var puts errgroup.Group
		puts.SetLimit(4)
		for i := range 8 * b.N {
			puts.Go(func() error { return store.Put(b.Context(), fmt.Sprint(i), object) })
		}
		return puts.Wait()
	})
	ours := rate(func() error { return putBatches(b.Context(), f.ours, pathDescriptor("t"), "", batches...) })
	b.ReportMetric(bare, "bare-MB/s")
	b.ReportMetric(stored, "store-MB/s")
	b.ReportMetric(ours, "write-MB/s")
	b.ReportMetric(ours/min(bare, stored), "of-limit(min0.5)")
}

func BenchmarkTable_OneLookup(b *testing.B) {
	f, ctx := newTableBench(b), b.Context()
	c, err := tableclient.Dial(f.address)
	require.NoError(b, err)
	defer func() { _ = c.Close() }()
	row := arrowtest.Rows(b, arrowtest.Schema("k int64, n int64, s string"), `[1,2,"three"]`)
	_, err = c.CreateTable(ctx, "t", row.Schema(), protocol.Options{PrimaryKey: []string{"k"}})
	require.NoError(b, errors.Join(err, putBatches(ctx, f.ours, pathDescriptor("t"), "", row)))
	key := arrowtest.Rows(b, arrowtest.Schema("k int64"), `[1]`)
	seconds := alternate(b, func() error {
		_, err := f.bare.GetSchema(ctx, &flight.FlightDescriptor{})
		return err
	}, func() error {
		_, err := c.Lookup(ctx, "t", key)
		return err
	})
	b.ReportMetric(seconds[0]*1e6, "empty-call-µs")
	b.ReportMetric(seconds[1]*1e6, "lookup-µs")
	b.ReportMetric(seconds[1]/seconds[0], "of-empty(max1.5)")
}
