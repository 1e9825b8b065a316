package security

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/certs"
)

const (
	// tlsHandshakeRecord is the first byte of a TLS connection. Neither HTTP/2 nor a first Kafka request starts with it.
	tlsHandshakeRecord = 0x16
	// tlsAlert is a fatal protocol_version alert, by which Kafka clients recognize a TLS port.
	tlsAlert = "\x15\x03\x03\x00\x02\x02\x46"

	lingerTime  = 100 * time.Millisecond
	lingerBytes = 64 << 10
)

// Handshake runs the TLS handshake of a new Kafka or Flight connection, if it has one. It returns the connection to use and its
// session, which is auth.Nobody if the client has yet to log in. The caller bounds the time, by a deadline or by closing nc,
// and closes nc after an error.
func (g *Gate) Handshake(nc net.Conn) (net.Conn, *auth.Session, error) {
	if local, ok := nc.RemoteAddr().(auth.LocalAddr); ok {
		return nc, local.Session, nil
	}
	if g.service.identity == nil {
		return nc, nil, nil
	}
	first := make([]byte, 1)
	if _, err := io.ReadFull(nc, first); err != nil {
		return nil, nil, err // not reported: load balancers connect and hang up
	}
	host := auth.HostOf(nc.RemoteAddr())
	conn, session, err := g.negotiate(&peekedConn{nc, first}, host)
	if err != nil {
		_ = g.failed("TLS", "", host, err)
		// Closing with unread bytes resets the connection, and the client would not see the alert.
		_ = nc.SetReadDeadline(time.Now().Add(lingerTime))
		_, _ = io.CopyN(io.Discard, nc, lingerBytes)
	}
	return conn, session, err
}

func (g *Gate) negotiate(nc *peekedConn, host netip.Addr) (net.Conn, *auth.Session, error) {
	if nc.peeked[0] != tlsHandshakeRecord {
		if g.protocol.TLS() {
			_, _ = io.WriteString(nc, tlsAlert)
			return nil, nil, errors.New("the client sent plaintext to a TLS listener")
		}
		return nc, g.unidentified(host), nil
	}
	conn := newTLSConn(nc, tls.Server, &tls.Config{GetConfigForClient: g.tlsConfig})
	if err := conn.Handshake(); err != nil {
		return nil, nil, err
	}
	session, err := g.connectionSession(new(conn.ConnectionState()), host)
	return conn, session, err
}

func (g *Gate) tlsConfig(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	if err := g.awaitHandshake(hello); err != nil {
		return nil, err
	}
	if (g.kind == Kafka || g.kind == Flight) && slices.Contains(hello.SupportedProtos, nodeProtocol) {
		return g.service.nodeTLSConfig(anyNode), nil
	}
	return g.clientTLSConfig()
}

// connectionSession returns the identity that a connection proves by itself. state is nil without TLS.
func (g *Gate) connectionSession(state *tls.ConnectionState, host netip.Addr) (*auth.Session, error) {
	switch {
	case state != nil && state.NegotiatedProtocol == nodeProtocol:
		g.handshakes.loggedIn(host)
		return &auth.Session{Principal: "Node:" + state.PeerCertificates[0].Subject.CommonName, Host: host, Node: true}, nil
	case state != nil && len(state.VerifiedChains) > 0:
		user, err := g.service.mapping.User(certs.Subject(state.PeerCertificates[0]))
		if err != nil {
			return nil, err
		}
		return g.session(user, host, time.Time{}), nil
	}
	return g.unidentified(host), nil
}
