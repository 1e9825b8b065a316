package integration

import (
	"context"
	"encoding/json"
	"runtime"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
)

const firstBucket = `"bucket":{"table":1,"partition":null,"bucket":0}`

func commandDescriptor(text string) *flight.FlightDescriptor {
	return &flight.FlightDescriptor{Type: flight.DescriptorCMD, Cmd: []byte(text)}
}

func TestTable_BadCallsGetTheirStatusAndStoreNothing(t *testing.T) {
	m := nodetest.New(t)
	m.Config.Tables.DisableAutoCreate = true
	f := startTablesOn(t, m)
	f.create("n int64", protocol.Options{Buckets: 2, BucketKey: []string{"n"}})
	scan := func(fields string) error {
		return readTicket(f.ctx, f.plain, `{"op":"scan",`+firstBucket+fields+`}`, ignore)
	}
	rows := f.rows("n int32", `[1] [2] [3] [4] [5] [6]`)
	appendTo := func(fields, metadata string) error {
		return putBatches(f.ctx, f.plain, commandDescriptor(`{"op":"append",`+firstBucket+fields+`}`), metadata, rows)
	}
	requireStatus(t, scan(`,"isolation":"log_end"`), codes.InvalidArgument, "unknown field")
	requireStatus(t, scan(`,"op":"trim"`), codes.InvalidArgument, "unknown op")
	requireStatus(t, scan(`,"offset":1`), codes.OutOfRange, "log_start 0 and high_watermark 0")
	requireStatus(t, scan(`,"columns":["x"]`), codes.InvalidArgument, `no column "x"`)
	requireStatus(t, scan(`,"snapshot":true`), codes.InvalidArgument, "primary-key")
	requireStatus(t, scan(`,"bucket":{"bucket":2}`), codes.NotFound, "bucket 1/-/2")
	requireStatus(t, appendTo(`,"schema_id":1`, ""), codes.NotFound, "schema 1")
	requireStatus(t, appendTo(`,"schema_id":0`, ""), codes.InvalidArgument, "of type int64")
	requireStatus(t, appendTo(`,"writer_id":1`, ""), codes.InvalidArgument, "go together")
	requireStatus(t, appendTo("", `{"batch_sequence":0}`), codes.InvalidArgument, "go together")
	requireStatus(t, appendTo("", `{"changes":"BAQEBAQE"}`), codes.InvalidArgument, "only appends")
	requireStatus(t, appendTo("", ""), codes.InvalidArgument, "has rows of bucket 1")
	requireStatus(t, putBatches(f.ctx, f.plain, pathDescriptor("other"), "", rows), codes.NotFound, "default.other")
	requireStatus(t, putBatches(f.ctx, f.plain, nil, "", rows), codes.InvalidArgument, "a path is")
	require.Empty(t, f.all())
}

func TestTable_APutEndsAtItsFirstFailure(t *testing.T) {
	f := startTables(t)
	f.create("n int8", protocol.Options{})
	err := putBatches(f.ctx, f.plain, pathDescriptor("t"), "", f.rows("n int64", `[1]`), f.rows("n int64", `[2] [200]`), f.rows("n int64", `[3]`))
	requireStatus(t, err, codes.InvalidArgument, "does not fit")
	require.Equal(t, `[1]`, f.all())
}

// fullDisk reports no free space.
type fullDisk struct{ vfs.FS }

func (fullDisk) Space(string) (free, total int64, err error) { return 0, 1 << 40, nil }

func TestTable_TheDefaultStoreLeavesTheDiskReserveFree(t *testing.T) {
	f := startTables(t)
	rows := f.rows("n int8", `[1]`)
	require.NoError(t, putBatches(f.ctx, f.plain, pathDescriptor("t"), "", rows))
	f.machine.Wrap = func(disk vfs.FS) vfs.FS { return faultfs.New(fullDisk{disk}, nil) }
	f.restart()
	requireStatus(t, putBatches(f.ctx, flight.NewClientFromConn(dialFlight(t, f.address), nil), pathDescriptor("t"), "", rows), codes.ResourceExhausted, "free")
}

func TestTable_SplitBatchesFitTheDefaultMessageLimit(t *testing.T) {
	f := startTables(t)
	require.NoError(t, putBatches(f.ctx, f.plain, pathDescriptor("t"), "", f.rows("s string", strings.Repeat(`["`+strings.Repeat("x", 1<<19)+`"]`, 10))))
	var sizes []int64
	require.NoError(t, readTicket(f.ctx, f.plain, `{"op":"scan",`+firstBucket+`}`, func(rows arrow.RecordBatch) { sizes = append(sizes, rows.NumRows()) }))
	require.Equal(t, []int64{5, 5}, sizes)
}

func TestTable_WritersAndKafkaProducersShareOneAllocator(t *testing.T) {
	f := startTables(t)
	kafka, err := kgo.NewClient(kgo.SeedBrokers(f.machine.Addr()))
	require.NoError(t, err)
	defer kafka.Close()
	var ids []int64
	for range 2 {
		stream, err := f.plain.DoAction(f.ctx, &flight.Action{Type: "init_writer"})
		require.NoError(t, err)
		result, err := stream.Recv()
		require.NoError(t, err)
		var writer flightrpc.Writer
		require.NoError(t, json.Unmarshal(result.Body, &writer))
		producer, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(f.ctx, kafka)
		require.NoError(t, err)
		ids = append(ids, writer.ID, producer.ProducerID)
	}
	require.Equal(t, []int64{ids[0], ids[0] + 1, ids[0] + 2, ids[0] + 3}, ids)
}

func TestTable_ALimitEndsATopicScanInsideABatch(t *testing.T) {
	f := startTables(t)
	kafka, err := kgo.NewClient(kgo.SeedBrokers(f.machine.Addr()), kgo.DefaultProduceTopic("t"), kgo.AllowAutoTopicCreation())
	require.NoError(t, err)
	defer kafka.Close()
	require.NoError(t, kafka.ProduceSync(f.ctx, kgo.StringRecord("a"), kgo.StringRecord("b"), kgo.StringRecord("c")).FirstErr())
	var count int64
	ticket := `{"op":"scan","bucket":{"topic":"t"},"columns":["value"],"limit":2}`
	require.NoError(t, readTicket(f.ctx, f.plain, ticket, func(rows arrow.RecordBatch) { count += rows.NumRows() }))
	require.EqualValues(t, 2, count)
}

func TestTable_HealthAndTheAppliedIndex(t *testing.T) {
	f := startTables(t)
	var header metadata.MD
	check := func(index string) error {
		ctx := metadata.AppendToOutgoingContext(f.ctx, flightrpc.MinAppliedIndexHeader, index)
		reply, err := grpc_health_v1.NewHealthClient(f.conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{}, grpc.Header(&header))
		require.True(t, err != nil || reply.Status == grpc_health_v1.HealthCheckResponse_SERVING)
		return err
	}
	require.NoError(t, check("0"))
	require.NoError(t, check(header[flightrpc.AppliedIndexHeader][0]))
	requireStatus(t, check("x"), codes.InvalidArgument, "not a number")
}

func TestTable_AbandonedCallsLeaveNoGoroutines(t *testing.T) {
	f := startTables(t)
	require.NoError(t, putBatches(f.ctx, f.plain, pathDescriptor("t"), "", f.rows("n int8", `[1]`)))
	before := runtime.NumGoroutine()
	for range 100 {
		ctx, cancel := context.WithCancel(f.ctx)
		_, err := f.plain.DoPut(ctx)
		require.NoError(t, err)
		w, err := f.NewWriter(ctx, "t", tableclient.WriterOptions{})
		require.NoError(t, err)
		require.NoError(t, w.Write(f.rows("n int8", `[1]`)))
		require.Error(t, readTicket(ctx, f.plain, `{"op":"tail",`+firstBucket+`}`, func(arrow.RecordBatch) { cancel() }))
		cancel()
	}
	require.Eventually(t, func() bool { return runtime.NumGoroutine() < before+30 }, patience, poll)
}
