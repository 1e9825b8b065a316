package flightlimit

import (
	"bytes"
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/apache/arrow-go/v18/arrow/flight"
	flightpb "github.com/apache/arrow-go/v18/arrow/flight/gen/flight"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
)

// batch is a received message that holds its memory until release is called.
type batch struct {
	body    []byte
	release func()
}

// sink admits batches after the first message of a put: for a bucket if that has metadata.
type sink struct {
	flight.BaseFlightServer
	batches chan batch
}

func (s *sink) DoPut(stream flight.FlightService_DoPutServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	r := FromContext(stream.Context())
	r.AdmitBatches(Scope(len(first.AppMetadata)))
	for {
		data, err := stream.Recv()
		if err != nil {
			return err
		}
		s.batches <- batch{data.DataBody, r.Last()}
	}
}

// serve runs a server whose batches have budgets of 2 MiB, and 4 MiB for large ones.
func serve(t *testing.T, first ...grpc.ServerOption) (*grpc.ClientConn, *sink) {
	l, s := bufconn.Listen(1<<20), &sink{batches: make(chan batch, 8)}
	server := grpc.NewServer(append(first, New(memplan.New(64<<20)).ServerOptions()...)...)
	flightpb.RegisterFlightServiceServer(Registrar{server}, s)
	grpc_health_v1.RegisterHealthServer(Registrar{server}, health.NewServer())
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	conn, err := grpc.NewClient("passthrough:///test", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn, s
}

func put(ctx context.Context, t *testing.T, conn *grpc.ClientConn, scope Scope, body []byte, options ...grpc.CallOption) {
	stream, err := flightpb.NewFlightServiceClient(conn).DoPut(ctx, options...)
	require.NoError(t, err)
	require.NoError(t, stream.Send(&flight.FlightData{AppMetadata: make([]byte, scope)}))
	require.NoError(t, stream.Send(&flight.FlightData{DataHeader: []byte("odd"), DataBody: body}))
	synctest.Wait()
}

func TestAMessageIsBoundedByWhatItsCallNeedsAlsoAfterDecompression(t *testing.T) {
	checkBounds(t)
}

func checkBounds(t *testing.T, first ...grpc.ServerOption) {
	conn, _ := serve(t, first...)
	for _, options := range [][]grpc.CallOption{nil, {grpc.UseCompressor(gzip.Name)}} {
		check := func(service string) error {
			_, err := grpc_health_v1.NewHealthClient(conn).Check(t.Context(), &grpc_health_v1.HealthCheckRequest{Service: service}, options...)
			return err
		}
		require.NoError(t, check(""))
		require.Equal(t, codes.InvalidArgument, status.Code(check(strings.Repeat("a", 1<<20))))

		stream, err := flightpb.NewFlightServiceClient(conn).DoPut(t.Context(), options...)
		require.NoError(t, err)
		_ = stream.Send(&flight.FlightData{DataBody: make([]byte, MaxDocumentBytes)}) // Recv has the status
		_, err = stream.Recv()
		require.Equal(t, codes.InvalidArgument, status.Code(err), "a batch before the call is authorized")
	}
}

func TestLargeBatchesWaitForMemoryWithoutHoldingUpOtherKinds(t *testing.T) {
	for name, options := range map[string][]grpc.CallOption{"plain": nil, "gzip": {grpc.UseCompressor(gzip.Name)}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				conn, s := serve(t)
				large := bytes.Repeat([]byte("01234567"), 5<<20/8)
				second, cancel := context.WithCancel(t.Context())
				defer cancel()
				for _, ctx := range []context.Context{t.Context(), second, t.Context()} {
					put(ctx, t, conn, Table, large, options...)
				}
				require.Len(t, s.batches, 1)
				first := <-s.batches
				require.True(t, bytes.Equal(large, first.body))
				require.Zero(t, uintptr(unsafe.Pointer(&first.body[0]))%8)

				put(t.Context(), t, conn, Table, large[:1<<20])
				put(t.Context(), t, conn, Bucket, large, options...)
				require.Len(t, (<-s.batches).body, 1<<20)
				require.Len(t, (<-s.batches).body, len(large))

				first.release()
				first.release()
				synctest.Wait()
				require.Len(t, s.batches, 1)
				cancel()
				synctest.Wait()
				require.Len(t, s.batches, 2, "the end of a call releases its memory")
			})
		})
	}
}

// stalledClient announces a large message and sends nothing of it.
type stalledClient struct{ ended chan struct{} }

func (stalledClient) ReadMessageHeader(header []byte) error {
	copy(header, []byte{0, 0, 0x80, 0, 0})
	return nil
}

func (c stalledClient) Read(int) (mem.BufferSlice, error) {
	<-c.ended
	return nil, io.EOF
}

func (stalledClient) RecvCompress() string { return "" }

func (c stalledClient) WriteStatus(*status.Status) error {
	close(c.ended)
	return nil
}

func TestAStalledSenderIsCutOffOnlyWhenOthersWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, failed := New(memplan.New(64<<20)), make(chan error, 1)
		go func() {
			r := &Receiver{ctx: t.Context(), limiter: l, transport: stalledClient{make(chan struct{})}}
			defer r.close()
			r.AdmitBatches(Table)
			failed <- r.RecvMsg(new(flight.FlightData))
		}()
		<-time.After(time.Hour)
		require.Empty(t, failed)
		require.NoError(t, l.batches[Table].large.Acquire(t.Context(), 1))
		require.Error(t, <-failed)
	})
}

// changedStream is a call of a gRPC whose transport has only its public methods.
type changedStream struct{ grpc.ServerStream }

func (s changedStream) Context() context.Context {
	ctx := s.ServerStream.Context()
	return grpc.NewContextWithServerTransportStream(ctx, struct{ grpc.ServerTransportStream }{grpc.ServerTransportStreamFromContext(ctx)})
}

func TestCallsKeepTheirLimitsIfGRPCHidesItsTransport(t *testing.T) {
	changed := grpc.ChainStreamInterceptor(func(service any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		return handle(service, changedStream{ss})
	})
	checkBounds(t, changed)
	synctest.Test(t, func(t *testing.T) {
		conn, s := serve(t, changed)
		large := bytes.Repeat([]byte("01234567"), 5<<20/8)
		put(t.Context(), t, conn, Table, large)
		put(t.Context(), t, conn, Table, large, grpc.UseCompressor(gzip.Name))
		for range 2 {
			require.Len(t, s.batches, 1, "each takes the whole budget")
			received := <-s.batches
			require.True(t, bytes.Equal(large, received.body))
			received.release()
			synctest.Wait()
		}
	})
}

func TestThisVersionOfGRPCNeedsNoFallback(t *testing.T) {
	var exposed atomic.Bool
	conn, _ := serve(t, grpc.ChainStreamInterceptor(func(service any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		_, ok := grpc.ServerTransportStreamFromContext(ss.Context()).(transport)
		exposed.Store(ok)
		return handle(service, ss)
	}))
	_, err := grpc_health_v1.NewHealthClient(conn).Check(t.Context(), &grpc_health_v1.HealthCheckRequest{})
	require.NoError(t, err)
	require.True(t, exposed.Load(), "adapt the interface transport: without it, messages are read before they are authorised")
}
