// Package flightserver serves tables and topics over Arrow Flight. docs/flight.md describes the protocol, and package
// protocol defines its documents.
package flightserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/table/kvtablet"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablethost"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Options configure [New].
type Options struct {
	NodeID  int32
	Meta    *meta.Log
	Catalog *tablecatalog.Catalog
	Tablets *tablethost.Host
	// Topics may be nil.
	Topics Topics
	// NewWriterID draws from the allocator of Kafka producer ids.
	NewWriterID func(context.Context) (int64, error)
	// Advertised is this node's HOST:PORT; if empty, clients keep the address that they used.
	Advertised string
	// TLS says that clients reach the nodes over TLS.
	TLS bool
	// Address returns the Flight address of another node, or "" if it has none or is dead. Dial connects to it.
	Address func(node int32) string
	Dial    func(ctx context.Context, node int32, address string) (net.Conn, error)

	// DisableAutoCreate makes a DoPut to an unknown table fail.
	DisableAutoCreate bool
	// CheckSpace, if set, refuses writes to a store that shares a nearly full disk.
	CheckSpace func() error
	// DecodeBytes bounds the decompressed size of the large batches in progress. A batch above it is handled alone.
	// Large lookups in tables get as much again, and so do those in single buckets.
	DecodeBytes int64
	// ServerOptions add credentials and interceptors, which put the caller's session into the context.
	ServerOptions []grpc.ServerOption
	// Finished is told of each call: its method and its gRPC code. It may be nil.
	Finished func(call, code string, took time.Duration)
	Now      func() time.Time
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
	Options
	peers    *flightrpc.Pool
	decoding *budget.Budget
	life     context.Context // ends at shutdown
	end      context.CancelFunc
	// A lookup in a table holds memory while other nodes look in their buckets. With one workspace, two nodes could deadlock.
	tableLookups, bucketLookups *kvtablet.Workspace
}

// New returns a server that has no listener yet.
func New(o Options) *Server {
	s := &service{Options: o, decoding: budget.New(o.DecodeBytes)}
	s.tableLookups, s.bucketLookups = kvtablet.NewWorkspace(o.DecodeBytes, smallLookupBytes), kvtablet.NewWorkspace(o.DecodeBytes, smallLookupBytes)
	s.life, s.end = context.WithCancel(context.Background())
	s.peers = flightrpc.NewPool(func(node protocol.Node) []grpc.DialOption {
		return []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return o.Dial(ctx, node.ID, node.Address)
		}), grpc.WithUserAgent(fmt.Sprint(auth.NodeClientID, o.NodeID))}
	})
	server := &Server{service: s, health: health.NewServer(), grpc: grpc.NewServer(slices.Concat([]grpc.ServerOption{
		grpc.ForceServerCodecV2(flightrpc.Codec{}), grpc.MaxRecvMsgSize(protocol.MaxMessageBytes), grpc.WaitForHandlers(true),
		grpc.ReadBufferSize(flightrpc.BufferBytes), grpc.WriteBufferSize(flightrpc.BufferBytes),
		grpc.ConnectionTimeout(10 * time.Second),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 5 * time.Minute, Timeout: time.Minute}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}),
	}, o.ServerOptions, []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(s.interceptUnary), grpc.ChainStreamInterceptor(s.interceptStream),
	})...)}
	flight.RegisterFlightServiceServer(server.grpc, s)
	grpc_health_v1.RegisterHealthServer(server.grpc, server.health)
	server.health.SetServingStatus("arrow.flight.protocol.FlightService", grpc_health_v1.HealthCheckResponse_SERVING)
	return server
}

// Serve accepts clients until Shutdown, and then returns nil. It may be called for several listeners.
func (s *Server) Serve(l net.Listener) error {
	if err := s.grpc.Serve(l); !errors.Is(err, grpc.ErrServerStopped) {
		return err
	}
	return nil
}

// Shutdown ends tails, lookups and puts with UNAVAILABLE, the latter after acknowledging what they have appended.
// Other calls may finish until ctx ends. It may be repeated.
func (s *Server) Shutdown(ctx context.Context) error {
	s.health.Shutdown()
	s.service.end()
	defer context.AfterFunc(ctx, s.grpc.Stop)()
	s.grpc.GracefulStop()
	return s.service.peers.Close()
}
