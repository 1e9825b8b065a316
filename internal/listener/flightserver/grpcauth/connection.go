package grpcauth

import (
	"net"

	"google.golang.org/grpc/credentials"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/pending"
)

// connectionInfo carries the session of a connection to its calls.
type connectionInfo struct {
	session *auth.Session
	pending *pending.Entry // until the connection proves an identity, or a call on it is admitted
}

// AuthType implements credentials.AuthInfo.
func (connectionInfo) AuthType() string { return "tidemark" }

// ServerHandshake implements credentials.TransportCredentials.
func (s *server) ServerHandshake(nc net.Conn) (net.Conn, credentials.AuthInfo, error) {
	entry := s.connections.Add(auth.HostOf(nc.RemoteAddr()), s.maxPending, func() { _ = nc.Close() }) // it may have ended already
	conn, session, err := s.gate.Handshake(nc)
	if err != nil || (session != nil && session.Principal != auth.Anonymous) {
		entry.Remove()
	} else if conn != nc {
		// A bare socket stays bare, because only then gRPC frees its read buffer while it is idle. Should it close before its
		// first call, its entry stays until it is evicted.
		conn = pendingConn{conn, entry}
	}
	return conn, connectionInfo{session, entry}, err
}

// Clone implements credentials.TransportCredentials.
func (s *server) Clone() credentials.TransportCredentials { return s }

type pendingConn struct {
	net.Conn
	entry *pending.Entry
}

func (c pendingConn) Close() error {
	c.entry.Remove()
	return c.Conn.Close()
}
