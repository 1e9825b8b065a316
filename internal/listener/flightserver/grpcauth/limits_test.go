package grpcauth_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/tidemark-io/tidemark/internal/listener/flightserver/flightlimit"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver/grpcauth"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/securitytest"
)

// serveHealth serves gRPC's health service behind a SASL gate. Its method List needs a login.
func serveHealth(t *testing.T, f *securitytest.Fixture, limits grpcauth.Limits) *grpc.ClientConn {
	server := grpc.NewServer(grpcauth.ServerOptions(f.Gate(security.Flight, auth.SASLPlaintext), f.Quotas(), limits)...)
	grpc_health_v1.RegisterHealthServer(flightlimit.Registrar{Server: server}, health.NewServer())
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func list(ctx context.Context, conn *grpc.ClientConn, authorization string) error {
	ctx = metadata.AppendToOutgoingContext(ctx, "authorization", authorization)
	_, err := grpc_health_v1.NewHealthClient(conn).List(ctx, &grpc_health_v1.HealthListRequest{})
	return err
}

func TestASlowIssuerHoldsUpNoOtherCallOfTheConnection(t *testing.T) {
	asked, keys := make(chan struct{}), make(chan []byte, 1)
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		close(asked)
		_, _ = w.Write(<-keys)
	}))
	defer issuer.Close()
	defer close(keys)
	f := securitytest.New(t, func(c *security.Config) { c.OAuth.JWKSURL = issuer.URL })
	conn, slow := serveHealth(t, f, grpcauth.Limits{}), make(chan error, 1)
	token := f.Issuer.Token("svc", map[string]any{"groups": strings.Repeat("g", 20_000)})
	go func() { slow <- list(t.Context(), conn, "Bearer "+token) }()
	<-asked
	require.NoError(t, list(t.Context(), conn, securitytest.Basic("alice", securitytest.Password)))
	keys <- f.Issuer.JWKS
	require.NoError(t, <-slow, "the fetch was still running")
}

func TestSilentConnectionsAndStalledProbesDisplaceNobodyWhoLoggedIn(t *testing.T) {
	conn := serveHealth(t, securitytest.New(t), grpcauth.Limits{Connections: 2})
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", securitytest.Basic("alice", securitytest.Password))
	watch, err := grpc_health_v1.NewHealthClient(conn).Watch(ctx, &grpc_health_v1.HealthCheckRequest{})
	require.NoError(t, err)
	_, err = watch.Recv()
	require.NoError(t, err)

	closed := make(chan struct{}, 5)
	for range cap(closed) {
		silent, err := net.Dial("tcp", conn.Target())
		require.NoError(t, err)
		t.Cleanup(func() { _ = silent.Close() })
		go func() {
			_, _ = silent.Read(make([]byte, 1))
			closed <- struct{}{}
		}()
	}
	for range 3 {
		<-closed
	}
	for range 300 {
		_, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ClientStreams: true}, grpc_health_v1.Health_Check_FullMethodName)
		require.NoError(t, err)
	}
	_, err = grpc_health_v1.NewHealthClient(conn).Check(t.Context(), &grpc_health_v1.HealthCheckRequest{})
	require.NoError(t, err)
	require.NoError(t, watch.Context().Err())
	require.Empty(t, closed, "the others ended by eviction, not by the timeout of these two")
}
