// Package flightserver decodes Arrow Flight calls for the table service, and encodes its results and errors.
// docs/reference/flight-protocol.md describes the protocol, and package protocol defines its documents.
//
// An append allocates one large buffer: the stored batch. The log cache shares that with readers, so only the garbage collector
// frees it. The other buffers on the way to and from the store come from package bufpool, and each has one owner:
//
//	buffer                                      owner                 returned when
//	a received batch, also decompressed         the call's handler    the writer has taken it
//	a batch that was decoded for a reader       gRPC                  it has been sent
//	a WAL object                                its PUT's goroutine   the first attempt has succeeded
//	a part of an upload to S3                   the upload            its request has ended
//
// Whatever outlives its owner is copied, such as rows that are forwarded to another node. Race builds and the tests of this path
// overwrite returned buffers, so that a later use shows.
package flightserver

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow/flight"
	flightpb "github.com/apache/arrow-go/v18/arrow/flight/gen/flight"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/base/bufpool"
	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/base/ratelog"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/listenerapi"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver/flightlimit"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver/sqlhandler"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// Options configure [New].
type Options struct {
	Tables *tableservice.Service
	Meta   *meta.Log
	// SQL answers the commands of Flight SQL.
	SQL *sqlhandler.Handler
	// TLS says that clients reach the nodes over TLS.
	TLS bool
	// Cluster is the id that the health check confirms.
	Cluster string
	// Memory bounds the messages being received, and the decompressed size of the large batches in progress.
	Memory memplan.Plan
	// ServerOptions add credentials and interceptors, which put the caller's session into the context.
	ServerOptions []grpc.ServerOption
	// Actions are served beside those of the table service.
	Actions map[string]Action
	// Finished is told of each call: its method and its gRPC code. It may be nil.
	Finished func(call, code string, took time.Duration)
	Log      *slog.Logger
}

// Server is a Flight server.
type Server struct {
	grpc    *grpc.Server
	health  *health.Server
	service *service
}

// service implements the calls.
type service struct {
	flight.BaseFlightServer
	o        Options
	actions  map[string]Action // of the table service
	decoding *budget.Budget
	buffers  *bufpool.Pool // for the batches of writes, and those that scans decompress
	sql      *sqlhandler.Handler
}

// New returns a server that has no listener yet.
func New(o Options) *Server {
	return newServer(o, func(s *service) flightpb.FlightServiceServer { return s })
}

// newServer returns a server of the calls that offer selects.
func newServer(o Options, offer func(*service) flightpb.FlightServiceServer) *Server {
	o.Log = ratelog.New(o.Log) // clients can cause its lines at will
	s := &service{o: o, decoding: o.Memory.NewBudget(memplan.Decoding), buffers: bufpool.New(o.Memory.Bytes(memplan.IdleBuffers)), sql: o.SQL}
	s.actions = tableActions(o.Tables)
	server := &Server{service: s, health: health.NewServer(), grpc: grpc.NewServer(slices.Concat([]grpc.ServerOption{
		grpc.ForceServerCodecV2(flightrpc.Codec{}), grpc.WaitForHandlers(true),
		grpc.ReadBufferSize(flightrpc.BufferBytes), grpc.WriteBufferSize(flightrpc.BufferBytes),
		grpc.ConnectionTimeout(10 * time.Second),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 5 * time.Minute, Timeout: time.Minute}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}),
	}, flightlimit.New(o.Memory).ServerOptions(), o.ServerOptions, []grpc.ServerOption{
		grpc.ChainStreamInterceptor(s.interceptStream),
	})...)}
	registrar := flightlimit.Registrar{Server: server.grpc}
	flightpb.RegisterFlightServiceServer(registrar, offer(s))
	grpc_health_v1.RegisterHealthServer(registrar, server.health)
	server.health.SetServingStatus("arrow.flight.protocol.FlightService", grpc_health_v1.HealthCheckResponse_SERVING)
	server.health.SetServingStatus(listenerapi.HealthService(o.Cluster), grpc_health_v1.HealthCheckResponse_SERVING)
	return server
}

// Serve accepts clients until Shutdown, and then returns nil. It may be called for several listeners.
func (s *Server) Serve(l net.Listener) error {
	if err := s.grpc.Serve(l); !errors.Is(err, grpc.ErrServerStopped) {
		return err
	}
	return nil
}

// Shutdown stops the table service, which ends tails, lookups and puts with UNAVAILABLE, the latter after acknowledging
// what they have appended. Other calls may finish until ctx ends. It may be repeated.
func (s *Server) Shutdown(ctx context.Context) error {
	s.health.Shutdown()
	s.service.o.Tables.Stop()
	defer context.AfterFunc(ctx, s.grpc.Stop)()
	s.grpc.GracefulStop()
	return nil
}
