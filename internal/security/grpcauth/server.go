// Package grpcauth applies a security gate and byte quotas to an Arrow Flight server.
package grpcauth

import (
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

	"github.com/tidemark-io/tidemark/internal/security"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/security/quota"
)

const (
	flightService    = "/arrow.flight.protocol.FlightService/"
	handshakeTimeout = 10 * time.Second
	maxHeaderBytes   = 64 << 10

	healthCheck  = "/grpc.health.v1.Health/Check"
	maxProbes    = 4
	probeTimeout = 2 * time.Second
)

// ServerOptions returns the options with which a gRPC server authenticates every call, answers Flight's Handshake, throttles
// streams and ends those that lose their rights. Handlers find the session with auth.FromContext.
func ServerOptions(gate *security.Gate, quotas *quota.Limiter) []grpc.ServerOption {
	s := &server{TransportCredentials: insecure.NewCredentials(), gate: gate, quotas: quotas, probes: make(chan struct{}, maxProbes)}
	return []grpc.ServerOption{
		grpc.Creds(s),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		// A unary interceptor would run only after an unauthenticated client's whole message is in memory.
		grpc.InTapHandle(s.authenticate),
		grpc.ChainStreamInterceptor(s.intercept),
	}
}

type server struct {
	credentials.TransportCredentials // for the methods that only clients use

	gate    *security.Gate
	quotas  *quota.Limiter
	probes  chan struct{}
	pending pendingLogins
}

// connectionInfo carries the session of a connection to its calls.
type connectionInfo struct {
	session  *auth.Session
	loggedIn func()
}

// AuthType implements credentials.AuthInfo.
func (connectionInfo) AuthType() string { return "tidemark" }

// ServerHandshake implements credentials.TransportCredentials.
func (s *server) ServerHandshake(nc net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, session, err := s.gate.Handshake(nc)
	info := connectionInfo{session, func() {}}
	if err == nil && session == auth.Nobody() {
		info.loggedIn = s.pending.add(nc)
	}
	return conn, info, err
}

// Clone implements credentials.TransportCredentials.
func (s *server) Clone() credentials.TransportCredentials { return s }

func (s *server) authenticate(ctx context.Context, call *tap.Info) (context.Context, error) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return ctx, status.Error(codes.Internal, "the call has no peer")
	}
	conn, ok := p.AuthInfo.(connectionInfo)
	if !ok {
		return ctx, status.Error(codes.Internal, "the connection did not pass the gate")
	}
	if call.FullMethodName == healthCheck && conn.session == auth.Nobody() {
		return s.admitProbe(ctx)
	}
	session, err := s.gate.Authenticate(ctx, conn.session, p.Addr, last(call.Header["authorization"]))
	if err == nil {
		err = session.Check()
	}
	if err != nil {
		return ctx, statusOf(err)
	}
	conn.loggedIn()
	return auth.NewContext(ctx, session), nil
}

// admitProbe lets a health check in without a login. Its message may be as large as any, so few run at a time, and briefly.
func (s *server) admitProbe(ctx context.Context) (context.Context, error) {
	select {
	case s.probes <- struct{}{}:
	default:
		return ctx, status.Error(codes.ResourceExhausted, "too many health checks at once")
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	context.AfterFunc(ctx, func() {
		cancel()
		<-s.probes
	})
	return auth.NewContext(ctx, auth.Nobody()), nil
}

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
	case session.ExemptFromQuotas(last(metadata.ValueFromIncomingContext(ctx, "user-agent"))):
		return handle(service, ss) // the node that forwards a call has checked and charged it
	}
	guarded := &guardedStream{
		ServerStream: ss, quotas: s.quotas, writes: info.FullMethod == flightService+"DoPut",
		client: quota.Client{User: session.UserName(), ID: last(metadata.ValueFromIncomingContext(ctx, "client-id"))},
	}
	err := handle(service, guarded)
	if ended := guarded.ended.Load(); ended != nil {
		return *ended // the handler may have wrapped it beyond recognition
	}
	return err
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
