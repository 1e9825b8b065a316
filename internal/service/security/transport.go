package security

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/certs"
	"github.com/tidemark-io/tidemark/internal/service/security/oauth"
)

// Transport is the part of a node's security that comes from its settings and files alone, so it exists before the metadata is open.
// It is safe for concurrent use.
type Transport struct {
	config    Config
	listeners []auth.Protocol
	certs     *certs.Reloader  // nil without TLS
	oauth     *oauth.Validator // nil without an issuer
}

// NewTransport validates the settings for a node with listeners of these protocols, and reads the files that they name.
func NewTransport(c Config, listeners []auth.Protocol, log *slog.Logger) (t *Transport, err error) {
	if err := c.Validate(listeners); err != nil {
		return nil, err
	}
	t = &Transport{config: c, listeners: listeners}
	if c.TLSCert != "" {
		if t.certs, err = certs.NewReloader(c.Files(), log); err != nil {
			return nil, err
		}
		if expiry := t.CertificateExpiry(); time.Now().After(expiry) {
			log.Error("the TLS certificate has expired; clients refuse it until it is replaced", "file", c.TLSCert, "expired", expiry)
		}
	}
	if c.OAuth.JWKSURL != "" {
		if t.oauth, err = oauth.New(c.OAuth, log); err != nil {
			return nil, err
		}
	}
	return t, nil
}

// EnforcesACLs reports whether any listener does.
func (t *Transport) EnforcesACLs() bool { return slices.ContainsFunc(t.listeners, t.config.enforces) }

// CertificateExpiry returns when the certificate in use expires, or the zero time without TLS.
func (t *Transport) CertificateExpiry() time.Time {
	if t.certs == nil {
		return time.Time{}
	}
	return t.certs.Bundle().Certificate.Leaf.NotAfter
}

// Endpoint is the TLS of one listener. It knows no users; a [Gate] adds those. It is safe for concurrent use.
type Endpoint struct {
	transport  *Transport
	config     *Config
	kind       Kind
	protocol   auth.Protocol
	handshakes handshakeLimiter
}

// Endpoint returns the endpoint of a listener whose protocol the transport was made for.
func (t *Transport) Endpoint(kind Kind, p auth.Protocol) *Endpoint {
	return &Endpoint{transport: t, config: &t.config, kind: kind, protocol: p}
}

// Secured reports whether the listener has TLS or SASL.
func (e *Endpoint) Secured() bool { return e.protocol != auth.Plaintext }

// EnforcesACLs reports whether ACLs apply to the clients of the listener.
func (e *Endpoint) EnforcesACLs() bool { return e.config.enforces(e.protocol) }

// String says who may enter.
func (e *Endpoint) String() string { return e.config.Describe(e.kind, e.protocol) }

// AuthenticateHTTP is [Gate.AuthenticateHTTP] for a node that has not read its users. It returns auth.ErrUnavailable unless the
// listener admits everyone to everything, and the request has no API token.
func (e *Endpoint) AuthenticateHTTP(r *http.Request) (*auth.Session, error) {
	if e.config.Authenticates(e.protocol) || e.EnforcesACLs() || apiTokenIn(r.Header.Get("Authorization")) != "" {
		return nil, auth.ErrUnavailable
	}
	return nil, nil
}

// ListenHTTP adds TLS to an HTTP listener, if its protocol has it.
func (e *Endpoint) ListenHTTP(l net.Listener) net.Listener {
	if !e.protocol.TLS() {
		return l
	}
	return tls.NewListener(l, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if err := e.awaitHandshake(hello); err != nil {
			return nil, err
		}
		return e.clientTLSConfig()
	}})
}

// awaitHandshake runs before the expensive part of a handshake, and waits for the limit on those.
func (e *Endpoint) awaitHandshake(hello *tls.ClientHelloInfo) error {
	return e.handshakes.wait(hello.Context(), auth.HostOf(hello.Conn.RemoteAddr()))
}

// clientTLSConfig serves a client that is not a node.
func (e *Endpoint) clientTLSConfig() (*tls.Config, error) {
	if !e.protocol.TLS() {
		return nil, errors.New("the client sent TLS to a plaintext listener")
	}
	bundle := e.transport.certs.Bundle()
	config := &tls.Config{
		MinVersion:   tls.VersionTLS12,
		Certificates: []tls.Certificate{bundle.Certificate},
		ClientCAs:    bundle.ClientPool,

		SessionTicketsDisabled:      true, // a resumed session would outlive a replaced CA
		DynamicRecordSizingDisabled: true,
	}
	if e.kind == Flight {
		config.NextProtos = []string{"h2"}
	}
	if e.kind == Postgres {
		config.NextProtos = []string{"postgresql"}
	}
	if e.config.acceptsCertificates(e.kind, e.protocol) {
		config.ClientAuth = tls.RequireAndVerifyClientCert
		if e.protocol.SASL() || e.kind == HTTP { // health probes have no certificate
			config.ClientAuth = tls.VerifyClientCertIfGiven
		}
	}
	return config, nil
}
