package security

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/sasl"
)

// Gate admits the clients of one listener. It is safe for concurrent use. The texts of its errors are fit for clients.
type Gate struct {
	*Endpoint
	service *Service
	guesses guessLimiter
}

// Gate returns the gate of a listener whose protocol the transport was made for.
func (s *Service) Gate(kind Kind, p auth.Protocol) *Gate { return s.GateAt(s.Endpoint(kind, p)) }

// GateAt is [Service.Gate] for a listener that is open already.
func (s *Service) GateAt(e *Endpoint) *Gate { return &Gate{Endpoint: e, service: s} }

// session returns the session of a user who has just logged in.
func (g *Gate) session(user string, host netip.Addr, expires time.Time) *auth.Session {
	g.handshakes.loggedIn(host)
	s := &auth.Session{Principal: auth.User(user), Host: host, Expires: expires}
	if g.EnforcesACLs() {
		s.Authorizer = g.service.authorizer
	}
	return s
}

// unidentified is the session of a client that has shown no credentials.
func (g *Gate) unidentified(host netip.Addr) *auth.Session {
	switch {
	case g.config.Authenticates(g.protocol):
		return auth.Nobody()
	case g.EnforcesACLs():
		return &auth.Session{Principal: auth.Anonymous, Host: host, Authorizer: g.service.authorizer}
	}
	return nil
}

// failed reports a failed login and returns err.
func (g *Gate) failed(method, user string, host netip.Addr, err error) error {
	if user != "" && !g.service.Policy().Credentials().HasUser(user) {
		user = "" // it may be a password typed into the wrong field
	}
	g.service.options.Events.LoginFailed(g.kind, method, user, host, err)
	return err
}

// Mechanisms returns the SASL mechanisms that the listener offers.
func (g *Gate) Mechanisms() []string { return g.config.mechanisms(g.protocol) }

// Login starts a SASL exchange with one of [Gate.Mechanisms].
func (g *Gate) Login(mechanism string, remote net.Addr) auth.Login {
	l := &login{gate: g, host: auth.HostOf(remote)}
	exchange := sasl.New(mechanism, l)
	var reported error
	return func(ctx context.Context, message []byte) ([]byte, *auth.Session, error) {
		r, err := exchange.Step(ctx, message)
		if cause := cmp.Or(err, r.Rejected); cause != nil && reported == nil {
			reported = g.failed(mechanism, r.User, l.host, cause)
		}
		if err != nil || !r.Done {
			return r.Reply, nil, err
		}
		if limit := time.Now().Add(g.config.MaxReauth); g.config.MaxReauth > 0 && (r.Expires.IsZero() || limit.Before(r.Expires)) {
			r.Expires = limit
		}
		return r.Reply, l.session(r.User, r.Expires), nil
	}
}

// Authenticate returns the session of a Flight call or an HTTP request, given that of its connection and the value of its
// Authorization header. On a SASL listener the header takes precedence over a client certificate, and an API token does on any. It may block for
// some seconds, for a password hash, the issuer's keys or the limit on failed logins.
func (g *Gate) Authenticate(ctx context.Context, conn *auth.Session, remote net.Addr, authorization string) (*auth.Session, error) {
	if secret := apiTokenIn(authorization); secret != "" {
		return g.apiToken(ctx, auth.HostOf(remote), secret)
	}
	if authorization == "" || !g.protocol.SASL() || conn.IsNode() {
		if conn == auth.Nobody() {
			return nil, errors.New("authentication required (" + g.String() + ")")
		}
		return conn, nil
	}
	host := auth.HostOf(remote)
	scheme, value, _ := strings.Cut(authorization, " ")
	switch value = strings.TrimSpace(value); {
	case strings.EqualFold(scheme, "Basic") && g.config.acceptsPasswords():
		return g.basic(ctx, host, value)
	case strings.EqualFold(scheme, "Bearer"):
		return g.bearer(ctx, host, value)
	}
	return nil, g.failed("other", "", host, errors.New("unsupported authorization scheme ("+g.String()+")"))
}

func (g *Gate) basic(ctx context.Context, host netip.Addr, encoded string) (*auth.Session, error) {
	pair, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(encoded, "=")) // Arrow's Go client sends no padding
	user, password, found := strings.Cut(string(pair), ":")
	if err != nil || !found {
		return nil, g.failed("Basic", "", host, errors.New("malformed Basic credentials"))
	}
	user = strings.Clone(user) // the session must not keep the password alive
	l := &login{gate: g, host: host}
	if err := l.VerifyPassword(ctx, user, password); err != nil {
		return nil, g.failed("Basic", user, host, err)
	}
	return l.session(user, time.Time{}), nil
}

func (g *Gate) bearer(ctx context.Context, host netip.Addr, token string) (*auth.Session, error) {
	if IsAPIToken(token) {
		return g.apiToken(ctx, host, token)
	}
	l := &login{gate: g, host: host}
	verify := l.VerifyToken
	if strings.HasPrefix(token, tokenPrefix) && g.config.acceptsPasswords() {
		verify = l.verifySessionToken
	}
	user, expires, err := verify(ctx, token)
	if err != nil {
		return nil, g.failed("Bearer", "", host, err)
	}
	return l.session(user, expires), nil
}

// AuthenticateHTTP returns the session of a request that came through [Endpoint.ListenHTTP].
func (g *Gate) AuthenticateHTTP(r *http.Request) (*auth.Session, error) {
	peer, _ := netip.ParseAddrPort(r.RemoteAddr)
	remote := net.TCPAddrFromAddrPort(peer)
	conn, err := g.connectionSession(r.TLS, auth.HostOf(remote))
	if err != nil {
		return nil, g.failed("TLS", "", auth.HostOf(remote), err)
	}
	return g.Authenticate(r.Context(), conn, remote, r.Header.Get("Authorization"))
}
