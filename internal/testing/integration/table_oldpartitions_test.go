package integration

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const daySchema = "day int64, k int64"

var keyedByDay = protocol.Options{Buckets: 4, PartitionBy: []string{"day"}, PrimaryKey: []string{"day", "k"}}

// addDays creates empty partitions, which costs far less than writing to them.
func (f *tableFixture) addDays(from, to int) {
	body := flightrpc.NamedPartitions{Name: "t"}
	for day := from; day < to; day++ {
		body.Keys = append(body.Keys, fmt.Sprint("day=", day))
	}
	stream, err := f.plain.DoAction(f.ctx, &flight.Action{Type: flightrpc.ActionCreatePartitions, Body: flightrpc.JSON(body)})
	require.NoError(f.t, err)
	_, err = stream.Recv()
	require.NoError(f.t, err)
}

// actionMeter counts a client's actions and the bytes of their results.
type actionMeter struct {
	calls, bytes atomic.Int64
}

type meteredStream struct {
	grpc.ClientStream
	meter *actionMeter
}

func (s meteredStream) SendMsg(message any) error {
	if _, ok := message.(*flight.Action); ok {
		s.meter.calls.Add(1)
	}
	return s.ClientStream.SendMsg(message)
}

func (s meteredStream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	if result, ok := message.(*flight.Result); ok {
		s.meter.bytes.Add(int64(len(result.Body)))
	}
	return err
}

// metered returns the fixture with a new client.
func (f *tableFixture) metered(meter *actionMeter) *tableFixture {
	intercept := func(ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
		stream, err := open(ctx, d, cc, method, o...)
		return meteredStream{ClientStream: stream, meter: meter}, err
	}
	client, err := tableclient.Dial(f.address, flightDialer, grpc.WithChainStreamInterceptor(intercept))
	require.NoError(f.t, err)
	f.t.Cleanup(func() { _ = client.Close() })
	other := *f
	other.Client = client
	return &other
}

func (f *tableFixture) deleteKeys(schema, keys string) {
	w := f.writer(tableclient.WriterOptions{Delete: true})
	require.NoError(f.t, errors.Join(w.Write(f.rows(schema, keys)), w.Close()))
}

func TestTable_AWriteAsksForNoMoreAsPartitionsAccumulate(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		f := startTables(t)
		f.create(daySchema, keyedByDay)
		cost := func(days int) (calls, bytes int64) {
			var meter actionMeter
			client := f.metered(&meter)
			client.write(daySchema, fmt.Sprintf("[0,1] [1,1] [%d,1] [%d,1]", days-1, days))
			client.deleteKeys(daySchema, "[1,1] [-1,1]")
			return meter.calls.Load(), meter.bytes.Load()
		}
		f.addDays(0, 20)
		earlyCalls, earlyBytes := cost(20)
		f.addDays(20, 250)
		calls, bytes := cost(250)
		require.Equal(t, earlyCalls, calls)
		require.Less(t, bytes, earlyBytes*11/10)
		require.Equal(t, "[0,1] [19,1] [20,1] [249,1] [250,1]", f.all())

		whole, err := f.DescribeTable(f.ctx, "t")
		require.NoError(t, err)
		require.Len(t, whole.Buckets, 251*4, "the delete has created no partition")
		brief, err := f.DescribeTableBriefly(f.ctx, "t")
		require.NoError(t, err)
		require.Equal(t, whole.Buckets[len(whole.Buckets)-flightrpc.BriefBuckets:], brief.Buckets)
	})
}

func TestTable_AWriterFindsOldPartitionsAfterARenameOrARebuild(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		f := startTables(t)
		f.create(daySchema, keyedByDay)
		f.addDays(0, 20)
		w, deleter := f.writer(tableclient.WriterOptions{}), f.writer(tableclient.WriterOptions{Delete: true})
		_, err := f.RenameTable(f.ctx, "t", "other")
		require.NoError(t, err)
		require.NoError(t, errors.Join(w.Write(f.rows(daySchema, "[0,1] [0,2] [3,1]")), w.Flush()))
		require.NoError(t, errors.Join(deleter.Write(f.rows(daySchema, "[3,1]")), deleter.Flush()))
		_, err = f.RenameTable(f.ctx, "other", "t")
		require.NoError(t, err)

		f.rebuild(protocol.Reshape{Buckets: 2})
		require.NoError(t, errors.Join(w.Write(f.rows(daySchema, "[1,1] [2,1]")), w.Close()))
		require.NoError(t, errors.Join(deleter.Write(f.rows(daySchema, "[0,2] [2,1]")), deleter.Close()))
		require.Equal(t, "[0,1] [1,1]", f.all())
	})
}

func (f *tableFixture) requireStatesOfEachBucket() {
	table, err := f.DescribeTable(f.ctx, "t")
	require.NoError(f.t, err)
	states, err := f.DescribeBuckets(f.ctx, flightrpc.BucketsOf(table.Buckets))
	require.NoError(f.t, err)
	require.Len(f.t, states, len(table.Buckets))
	for i, p := range table.Buckets {
		state, err := f.DescribeBucket(f.ctx, p.Bucket)
		require.NoError(f.t, err)
		require.Equal(f.t, state.HighWatermark, states[i].HighWatermark, p.Bucket)
		require.Equal(f.t, state.Bytes, states[i].Bytes, p.Bucket)
	}
}

func TestTable_OneCallDescribesTheBucketsOfAllNodes(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		f := startTableCluster(t)[0]
		f.create(daySchema, keyedByDay)
		f.addDays(0, 20)
		f.write(daySchema, "[0,1] [0,2] [0,3] [0,4] [0,5] [1,1] [1,2] [2,1] [19,1]")
		f.requireStatesOfEachBucket()

		table, err := f.DescribeTable(f.ctx, "t")
		require.NoError(t, err)
		var meter actionMeter
		buckets := flightrpc.BucketsOf(table.Buckets)
		_, err = f.metered(&meter).DescribeBuckets(f.ctx, buckets)
		require.NoError(t, err)
		require.EqualValues(t, 1, meter.calls.Load())

		require.NoError(t, f.DropPartition(f.ctx, "t", "day=1"))
		_, err = f.DescribeBuckets(f.ctx, buckets)
		require.Equal(t, codes.NotFound, status.Code(err), err)
	})
}
