// Package grpcauth applies a security gate and byte quotas to an Arrow Flight server.
package grpcauth

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/pending"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

const (
	flightService    = "/arrow.flight.protocol.FlightService/"
	handshakeTimeout = 10 * time.Second
	maxHeaderBytes   = 64 << 10

	healthCheck  = "/grpc.health.v1.Health/Check"
	probeTimeout = 2 * time.Second

	// maxPendingCalls bounds the health checks without a login and the calls whose credentials are being checked. Each holds its
	// headers and a flow-control window.
	maxPendingCalls = 256
	// pendingConnectionBytes is the read buffer that gRPC gives a connection.
	pendingConnectionBytes = 256 << 10
)

// Limits bound what clients can hold without a login.
type Limits struct {
	// Connections is how many may wait for their first call or login; 0 is 1024. Beyond it, the oldest of the host that has the
	// most is closed.
	Connections int
	// Memory lowers Connections on a listener that authenticates, to as many as have buffers of this many bytes. 0 does not.
	Memory int64
}

// ServerOptions returns the options with which a gRPC server authenticates every call, answers Flight's Handshake, throttles
// streams and ends those that lose their rights. Handlers find the session with auth.FromContext.
//
// Unary methods must be registered as streams, and are refused otherwise: a unary interceptor runs only after a stranger's whole
// message is in memory.
func ServerOptions(gate *security.Gate, quotas *quota.Limiter, limits Limits) []grpc.ServerOption {
	s := &server{TransportCredentials: insecure.NewCredentials(), gate: gate, quotas: quotas, maxPending: cmp.Or(limits.Connections, 1024)}
	if gate.Secured() && limits.Memory > 0 {
		s.maxPending = min(s.maxPending, int(max(limits.Memory/pendingConnectionBytes, 64)))
	}
	return []grpc.ServerOption{
		grpc.Creds(s),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.InTapHandle(s.admitProbe),
		grpc.ChainStreamInterceptor(s.authenticate, s.intercept),
		grpc.ChainUnaryInterceptor(func(context.Context, any, *grpc.UnaryServerInfo, grpc.UnaryHandler) (any, error) {
			return nil, status.Error(codes.Internal, "the method is not registered as a stream")
		}),
	}
}

type server struct {
	credentials.TransportCredentials // for the methods that only clients use

	gate               *security.Gate
	quotas             *quota.Limiter
	maxPending         int // of connections
	connections, calls pending.Set
}

func connectionOf(ctx context.Context) (connectionInfo, net.Addr, error) {
	if p, ok := peer.FromContext(ctx); ok {
		if conn, ok := p.AuthInfo.(connectionInfo); ok {
			return conn, p.Addr, nil
		}
	}
	return connectionInfo{}, nil, status.Error(codes.Internal, "the connection did not pass the gate")
}

func isProbe(conn connectionInfo, method string) bool {
	return method == healthCheck && conn.session == auth.Nobody()
}

// admitProbe bounds the time and number of health checks without a login. Only here can a call get a context that interrupts its
// reads. It runs on the goroutine that reads the whole connection, so it must not block.
func (s *server) admitProbe(ctx context.Context, call *tap.Info) (context.Context, error) {
	conn, remote, err := connectionOf(ctx)
	if err != nil || !isProbe(conn, call.FullMethodName) {
		return ctx, err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	entry := s.calls.Add(auth.HostOf(remote), maxPendingCalls, cancel)
	context.AfterFunc(ctx, func() {
		cancel()
		entry.Remove()
	})
	return ctx, nil
}

// authenticate runs on the goroutine of the call, before any of its messages is read.
func (s *server) authenticate(service any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	ctx := ss.Context()
	conn, remote, err := connectionOf(ctx)
	if err != nil {
		return err
	}
	session := conn.session
	if !isProbe(conn, info.FullMethod) {
		if session, err = s.logIn(ctx, conn, remote); err != nil {
			return statusOf(err)
		}
		conn.pending.Remove()
	}
	return handle(service, sessionStream{ss, auth.NewContext(ctx, session)})
}

func (s *server) logIn(ctx context.Context, conn connectionInfo, remote net.Addr) (*auth.Session, error) {
	authorization := last(metadata.ValueFromIncomingContext(ctx, "authorization"))
	if authorization != "" { // checking it may take a while
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()
		entry := s.calls.Add(auth.HostOf(remote), maxPendingCalls, cancel)
		defer entry.Remove()
	}
	session, err := s.gate.Authenticate(ctx, conn.session, remote, authorization)
	if err != nil {
		return nil, err
	}
	return session, session.Check()
}

// sessionStream is a call whose context has its session.
type sessionStream struct {
	grpc.ServerStream
	ctx context.Context
}

// Context implements grpc.ServerStream.
func (s sessionStream) Context() context.Context { return s.ctx }

func statusOf(err error) error {
	code := codes.Unauthenticated
	if _, denied := errors.AsType[*auth.DeniedError](err); denied {
		code = codes.PermissionDenied
	} else if errors.Is(err, auth.ErrUnavailable) {
		code = codes.Unavailable
	}
	return status.Error(code, err.Error())
}

func last(values []string) string {
	if len(values) == 0 {
		return ""
	}
	return values[len(values)-1]
}

func (s *server) intercept(service any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	ctx := ss.Context()
	session := auth.FromContext(ctx)
	switch {
	case info.FullMethod == flightService+"Handshake":
		return s.handshake(ss, session)
	case info.FullMethod == healthCheck:
		return handle(service, ss)
	case session.ExemptFromQuotas(last(metadata.ValueFromIncomingContext(ctx, "user-agent"))):
		return handle(service, ss) // the node that forwards a call has checked and charged it
	}
	guarded := &guardedStream{
		ServerStream: ss, quotas: s.quotas, writes: info.FullMethod == flightService+"DoPut",
		client: quota.Client{User: session.UserName(), ID: last(metadata.ValueFromIncomingContext(ctx, "client-id"))},
	}
	return guarded.serve(service, handle)
}

// handshake exchanges a password for a token. The header goes out before the client's side is read to its end, because clients
// and proxies differ in which they wait for.
func (s *server) handshake(ss grpc.ServerStream, session *auth.Session) error {
	token, err := s.gate.Exchange(session, last(metadata.ValueFromIncomingContext(ss.Context(), "authorization")))
	if err != nil {
		return status.Error(codes.Unimplemented, err.Error())
	}
	for err = ss.SendHeader(metadata.Pairs("authorization", token)); err == nil; {
		err = ss.RecvMsg(new(emptypb.Empty))
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
