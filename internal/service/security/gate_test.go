package security_test

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
	"github.com/tidemark-io/tidemark/internal/service/security/sasl"
	"github.com/tidemark-io/tidemark/internal/service/security/securitytest"
)

var remote = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}

// handshake passes one connection through a gate. An admitted one must carry a large message intact.
func handshake(t *testing.T, gate *security.Gate, dial func(address string) (net.Conn, error)) (*auth.Session, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = l.Close() }()
	received := make(chan []byte, 1)
	go func() {
		defer close(received)
		if conn, err := dial(l.Addr().String()); err == nil {
			_, _ = conn.Write([]byte{0})
			all, _ := io.ReadAll(conn)
			_ = conn.Close()
			received <- all
		}
	}()
	nc, err := l.Accept()
	require.NoError(t, err)
	conn, session, err := gate.Handshake(nc)
	if err != nil {
		_ = nc.Close()
		<-received
		return nil, err
	}
	message := bytes.Repeat([]byte("0123456"), 50_000)
	_, err = conn.Read(make([]byte, 1))
	require.NoError(t, err)
	_, err = conn.Write(message)
	require.NoError(t, err)
	require.NoError(t, conn.Close())
	require.True(t, bytes.Equal(message, <-received))
	return session, nil
}

func TestOnlyAValidClientCertificatePassesAnSSLListener(t *testing.T) {
	f := securitytest.New(t)
	gate := f.Gate(security.Kafka, auth.SSL)
	presenting := func(certificates ...tls.Certificate) func(string) (net.Conn, error) {
		return func(address string) (net.Conn, error) { return tls.Dial("tcp", address, f.CA.Client(certificates...)) }
	}
	session, err := handshake(t, gate, presenting(f.CA.Issue("bob", time.Hour).Pair))
	require.NoError(t, err)
	require.Equal(t, "User:bob", session.Principal)
	require.False(t, session.Unrestricted())
	for reason, dial := range map[string]func(string) (net.Conn, error){
		"expired":                      presenting(f.CA.Issue("old", -time.Hour).Pair),
		"unknown authority":            presenting(authtest.NewCA(t.TempDir()).Issue("admin", time.Hour).Pair),
		"didn't provide a certificate": presenting(),
		"plaintext to a TLS listener":  func(address string) (net.Conn, error) { return net.Dial("tcp", address) },
		"exceeds maximum": func(address string) (net.Conn, error) {
			nc, err := net.Dial("tcp", address)
			if err == nil {
				_, err = io.WriteString(nc, "\x16\x03\x01\x00\x04\x01\xff\xff\xff") // a ClientHello of 16 MiB
			}
			return nc, err
		},
	} {
		_, err := handshake(t, gate, dial)
		require.ErrorContains(t, err, reason)
		require.ErrorContains(t, f.Failures(), reason)
	}
	_, err = handshake(t, f.Gate(security.Kafka, auth.SASLPlaintext), presenting())
	require.ErrorContains(t, err, "TLS to a plaintext listener")
}

func TestBeforeItsUsersAreReadAListenerAdmitsOnlyCallersWhoNeedNoRights(t *testing.T) {
	call := func(f *securitytest.Fixture, p auth.Protocol, authorization string) error {
		r := httptest.NewRequest(http.MethodGet, "/metrics", nil)
		r.Header.Set("Authorization", authorization)
		_, err := f.Endpoint(security.HTTP, p).AuthenticateHTTP(r)
		return err
	}
	f := securitytest.New(t)
	require.NoError(t, call(f, auth.Plaintext, ""))
	require.ErrorIs(t, call(f, auth.Plaintext, "Bearer "+security.APITokenPrefix+"x"), auth.ErrUnavailable)
	require.ErrorIs(t, call(f, auth.SSL, ""), auth.ErrUnavailable)
	require.ErrorIs(t, call(f, auth.SASLSSL, securitytest.Basic("admin", securitytest.Password)), auth.ErrUnavailable)
	everywhere := securitytest.New(t, func(c *security.Config) { c.EnforceACLs = security.EnforceAll })
	require.ErrorIs(t, call(everywhere, auth.Plaintext, ""), auth.ErrUnavailable)
	nowhere := securitytest.New(t, func(c *security.Config) { c.EnforceACLs = security.EnforceOff })
	require.ErrorIs(t, call(nowhere, auth.SASLSSL, ""), auth.ErrUnavailable)
}

func TestNodesAuthenticateEachOtherByTheirPublishedKeys(t *testing.T) {
	f := securitytest.New(t)
	replaced, second, third := f.StartNode(2), f.StartNode(2), f.StartNode(3)
	require.NoError(t, f.Policy().Refresh())
	dial := func(from *security.Service, to int32) func(string) (net.Conn, error) {
		return func(address string) (net.Conn, error) { return from.Dial(t.Context(), to, address) }
	}
	for _, p := range []auth.Protocol{auth.Plaintext, auth.SSL, auth.SASLPlaintext, auth.SASLSSL} {
		session, err := handshake(t, f.Gate(security.Kafka, p), dial(second, 1))
		require.NoError(t, err)
		require.True(t, session.IsNode() && session.Unrestricted())
	}
	gate := f.Gate(security.Flight, auth.SASLSSL)
	_, err := handshake(t, gate, dial(replaced, 1))
	require.ErrorContains(t, err, "does not have the key that node 2 published")
	_, err = handshake(t, gate, dial(third, 2))
	require.Error(t, err, "node 1 answers in place of node 2")
	_, err = handshake(t, gate, dial(securitytest.New(t).Service, 1))
	require.Error(t, err, "another cluster")
	for _, certificates := range [][]tls.Certificate{nil, {f.CA.Issue("2", time.Hour).Pair}} {
		_, err = handshake(t, gate, func(address string) (net.Conn, error) {
			return tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"tidemark-node/1"}, Certificates: certificates})
		})
		require.Error(t, err, "a client is no node")
	}
	_, err = second.Dial(t.Context(), 9, "")
	require.ErrorContains(t, err, "published no key", "no fallback to plaintext")
}

func TestSessionTokensWorkOnEveryNodeUntilTheyExpireOrThePasswordChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := securitytest.New(t)
		gate := f.Gate(security.Flight, auth.SASLSSL)
		enter := func(s *security.Service, header string) error {
			_, err := s.Gate(security.Flight, auth.SASLSSL).Authenticate(t.Context(), auth.Nobody(), remote, header)
			return err
		}
		exchange := func(header string) string {
			session, err := gate.Authenticate(t.Context(), auth.Nobody(), remote, header)
			require.NoError(t, err)
			token, err := gate.Exchange(session, header)
			require.NoError(t, err)
			return token
		}
		password := securitytest.Basic("alice", securitytest.Password)
		token := exchange(password)
		require.NoError(t, enter(f.StartNode(2), token))
		require.NoError(t, enter(f.StartNode(1), token), "after a restart")
		require.ErrorContains(t, enter(securitytest.New(t).Service, token), "not valid")
		<-time.After(time.Hour)
		require.Equal(t, token, exchange(token), "a token does not renew itself")
		<-time.After(24 * time.Hour)
		require.ErrorContains(t, enter(f.Service, token), "expired")

		token = exchange(password)
		f.SetPassword("alice", "new")
		require.ErrorContains(t, enter(f.Service, token), "new password")
		require.ErrorIs(t, enter(f.Service, password), sasl.ErrInvalidCredentials, "the cached password is void")
	})
}

func TestTheBootstrapUserKeepsAChangedPasswordAndLosesItsRankWhenDeleted(t *testing.T) {
	f := securitytest.New(t)
	isSuper := func(s *security.Service) bool {
		session, err := s.Gate(security.HTTP, auth.SASLSSL).Authenticate(t.Context(), auth.Nobody(), remote, securitytest.Basic("admin", "new"))
		require.NoError(t, err)
		return session.Unrestricted()
	}
	f.SetPassword("admin", "new")
	require.True(t, isSuper(f.StartNode(1)))
	f.DeleteUser("admin")
	f.SetPassword("admin", "new")
	require.False(t, isSuper(f.StartNode(1)))
}

func TestSettingsThatProtectNothingAreRefused(t *testing.T) {
	for want, c := range map[string]security.Config{
		"no listener uses TLS":      {TLSCert: "a", TLSKey: "b"},
		"no listener uses SASL":     {BootstrapUser: "a:b"},
		"no listener authenticates": {SuperUsers: []string{"User:a"}},
		"expected NAME:PASSWORD":    {BootstrapUser: "a"},
		"separated by semicolons":   {SuperUsers: []string{"User:a,User:b"}},
		"need each other":           {Mechanisms: []string{sasl.OAuthBearer}},
	} {
		require.ErrorContains(t, c.Validate([]auth.Protocol{auth.Plaintext}), want)
	}
	require.Equal(t, "not encrypted; login by SCRAM-SHA-512, SCRAM-SHA-256; ACLs enforced", security.Config{}.Describe(security.Kafka, auth.SASLPlaintext))
}

func FuzzLoginWithoutASecretNeverSucceeds(f *testing.F) {
	f.Add("n,,n=alice,r=abc", "c=biws,r=abc,p=AAAA")
	f.Add("admin\x00alice\x00guess", "")
	f.Add("n,a=admin,\x01auth=Bearer a.b.c\x01\x01", "\x01")
	f.Add("Bearer tm1.a.b.c", "")
	fixture := securitytest.New(f)
	f.Fuzz(func(t *testing.T, first, second string) {
		gate := fixture.Gate(security.Kafka, auth.SASLSSL) // a new one has no failures to delay for
		for _, mechanism := range sasl.Mechanisms() {
			login := gate.Login(mechanism, remote)
			_, session, err := login(t.Context(), []byte(first))
			require.Nil(t, session)
			if err == nil {
				_, _, err = login(t.Context(), []byte(second))
			}
			require.Error(t, err)
		}
		_, err := gate.Authenticate(t.Context(), auth.Nobody(), remote, first)
		require.Error(t, err)
	})
}
