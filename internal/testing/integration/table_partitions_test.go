package integration

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestTable_WritersAndFollowersOutliveADroppedPartitionInACluster(t *testing.T) {
	nodes := startTableCluster(t)
	f, schema := nodes[0], "day int64, k int64"
	f.create(schema, protocol.Options{Buckets: 3, PartitionBy: []string{"day"}, PrimaryKey: []string{"day", "k"}})
	w, deleter := f.writer(tableclient.WriterOptions{}), f.writer(tableclient.WriterOptions{Delete: true})
	require.NoError(t, errors.Join(w.Write(f.rows(schema, "[1,1] [1,2] [1,3] [2,1] [2,2]")), w.Flush()))
	require.NoError(t, errors.Join(deleter.Write(f.rows(schema, "[2,2]")), deleter.Flush()))
	follower := f.reader(tableclient.ReadOptions{Follow: true})
	f.next(follower, 4)

	require.NoError(t, nodes[1].DropPartition(f.ctx, "t", "day=1"))
	require.NoError(t, nodes[2].DropPartition(f.ctx, "t", "day=2"))
	require.Equal(t, `[1,1,"-D"] [1,2,"-D"] [1,3,"-D"] [2,1,"-D"]`, sortedRows(f.next(follower, 4)))
	require.NoError(t, errors.Join(deleter.Write(f.rows(schema, "[2,1] [2,2]")), deleter.Close()))
	require.EqualValues(t, 3, deleter.Acknowledged())
	require.NoError(t, errors.Join(w.Write(f.rows(schema, "[1,2]")), w.Close()))
	require.Equal(t, `[1,2,"+I"]`, f.next(follower, 1))

	info, err := f.plain.GetFlightInfo(f.ctx, pathDescriptor("t"))
	require.NoError(t, err)
	require.Len(t, info.Endpoint, 3)
	for _, e := range info.Endpoint {
		require.Len(t, e.Location, 2)
		require.NotEqual(t, e.Location[0].Uri, e.Location[1].Uri)
	}
}

func TestTable_AKeyedTableIsPartitionedByTheDayOfAKeyColumn(t *testing.T) {
	f, schema := startTables(t), "ts timestamp, n int64"
	for text, options := range map[string]protocol.Options{
		"use hour(ts)":       {PartitionBy: []string{"ts"}},
		"cannot be used":     {PartitionBy: []string{"day(n)"}},
		"in the primary key": {PartitionBy: []string{"day(ts)"}, PrimaryKey: []string{"n"}},
	} {
		_, err := f.CreateTable(f.ctx, "t", arrowtest.Schema(schema), options)
		requireStatus(t, err, codes.InvalidArgument, text)
	}
	f.create(schema, protocol.Options{PartitionBy: []string{"day(ts)"}, PrimaryKey: []string{"ts"}})
	f.write(schema, `["2026-01-01T23:00:00",1] ["2026-01-02T00:00:00",2]`)
	require.NoError(t, f.DropPartition(f.ctx, "t", "ts_day=2026-01-01"))
	require.Equal(t, f.all(), f.lookup("ts timestamp", `["2026-01-01T23:00:00"] ["2026-01-02T00:00:00"]`))
	require.Equal(t, "[2]", f.read(tableclient.ReadOptions{Columns: []string{"n"}}))

	_, err := f.CreateTable(f.ctx, "log", arrowtest.Schema(schema), protocol.Options{PartitionBy: []string{"day(ts)"}})
	require.NoError(t, err)
	for _, change := range []protocol.Alteration{{Drop: []string{"ts"}}, {Rename: map[string]string{"n": "day(ts)"}}} {
		_, err = f.AlterTable(f.ctx, "log", change)
		requireStatus(t, err, codes.InvalidArgument, "partition")
	}
}

func TestTable_GatheredRowsMakeFewBatchesAndKeepTheirOrder(t *testing.T) {
	f, schema := startTables(t), "day int64, n int64"
	f.create(schema, protocol.Options{PartitionBy: []string{"day"}})
	batches := 0
	w := f.writer(tableclient.WriterOptions{Gather: true, OnAck: func(protocol.RoutedRows) { batches++ }})
	for n := range 4 {
		require.NoError(t, w.Write(f.rows(schema, fmt.Sprintf("[1,%d] [2,%[1]d]", n))))
	}
	require.NoError(t, w.Close())
	require.Equal(t, 4, batches)
	require.Equal(t, "[1,0] [1,1] [1,2] [1,3] [2,0] [2,1] [2,2] [2,3]", f.read(tableclient.ReadOptions{Merge: true}))
}

func TestTable_AnyNodeTakesTheLateBatchesOfADroppedPartitionOnce(t *testing.T) {
	nodes := startTableCluster(t)
	f, schema := nodes[0], "day int64, n int64"
	table := f.create(schema, protocol.Options{PartitionBy: []string{"day"}})
	f.write(schema, "[1,1]")
	require.NoError(t, f.DropPartition(f.ctx, "t", "day=1"))
	command := fmt.Appendf(nil, `{"op":"append","bucket":{"table":%d,"partition":0,"bucket":0},"writer_id":99}`, table.ID)
	for _, node := range nodes {
		_, err := node.DescribeTable(f.ctx, "t") // so that it knows of the drop
		require.NoError(t, err)
		to := &flight.FlightDescriptor{Type: flight.DescriptorCMD, Cmd: command}
		require.NoError(t, putBatches(f.ctx, node.plain, to, `{"batch_sequence":5}`, f.rows(schema, "[1,2]")))
	}
	require.Equal(t, "[1,2]", f.all())

	batches := slices.Repeat([]arrow.RecordBatch{f.rows(schema, "[1,3]")}, 300)
	var puts errgroup.Group
	for _, node := range nodes {
		puts.Go(func() error { return putBatches(f.ctx, node.plain, pathDescriptor("t"), "", batches...) })
	}
	done := make(chan error, 1)
	go func() { done <- puts.Wait() }()
	for drops := 0; drops < 10 && len(done) == 0; {
		if f.DropPartition(f.ctx, "t", "day=1") == nil {
			drops++
		}
	}
	require.NoError(t, <-done)
}
