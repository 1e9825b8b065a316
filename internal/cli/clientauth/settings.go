package clientauth

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	ksasl "github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"golang.org/x/oauth2/clientcredentials"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/tidemark-io/tidemark/internal/base/kgohook"
	"github.com/tidemark-io/tidemark/internal/base/network"
	"github.com/tidemark-io/tidemark/internal/base/textfile"
	"github.com/tidemark-io/tidemark/internal/service/security/certs"
	"github.com/tidemark-io/tidemark/internal/service/security/sasl"
)

// Settings say how a client connects and logs in. The zero value is plaintext without login.
type Settings struct {
	TLS     bool
	Servers []string // bootstrap.servers of a properties file

	cas         []*x509.Certificate // none: the system's
	certificate *tls.Certificate
	anyHostname bool // verify the server's chain but not its name

	mechanism      string // empty: the strongest that the server offers
	user, password string
	token          func() (string, error)
	grant          *clientcredentials.Config // where token comes from, unless it is a file
}

// tokenFrom reads a file, if one is named, for each login, because platforms renew such files in place.
func tokenFrom(file, token string) func() (string, error) {
	return func() (string, error) {
		if file == "" {
			return strings.TrimSpace(token), nil
		}
		text, err := textfile.ReadFile(file, nil, maxFileBytes)
		return strings.TrimSpace(text), err
	}
}

func (s *Settings) validate() error {
	switch {
	case s.mechanism == "":
	case !slices.Contains(sasl.Mechanisms(), s.mechanism):
		return fmt.Errorf("SASL mechanism %q is not one of %s", s.mechanism, strings.Join(sasl.Mechanisms(), ", "))
	case s.mechanism == sasl.OAuthBearer && s.token == nil:
		return errors.New("OAUTHBEARER needs a token: give --token-file")
	case s.mechanism != sasl.OAuthBearer && s.user == "":
		return fmt.Errorf("%s needs a user: give --user", s.mechanism)
	}
	return nil
}

// Hint returns what to try when a server hangs up, which is all that it can do to a client of the wrong protocol.
func (s *Settings) Hint() string {
	switch anonymous := s.user == "" && s.token == nil && s.certificate == nil; {
	case !s.TLS && anonymous:
		return "a secured listener needs --tls or --tls-ca, and --user or --client-cert"
	case !s.TLS:
		return "a TLS listener needs --tls or --tls-ca"
	case anonymous:
		return "a listener that authenticates needs --user, --token-file or --client-cert"
	}
	return "check that the options fit the listener's protocol; the server's log has the reason"
}

func (s *Settings) tlsConfig() *tls.Config {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if len(s.cas) > 0 {
		config.RootCAs = certs.Pool(s.cas)
	}
	if s.certificate != nil {
		config.Certificates = []tls.Certificate{*s.certificate}
	}
	if s.anyHostname {
		config.InsecureSkipVerify = true
		config.VerifyConnection = func(state tls.ConnectionState) error {
			chain := state.PeerCertificates
			_, err := chain[0].Verify(x509.VerifyOptions{Roots: config.RootCAs, Intermediates: certs.Pool(chain[1:])})
			return err
		}
	}
	return config
}

// Dial connects as a client with the options of [Settings.Kafka] does.
func (s *Settings) Dial(ctx context.Context, transport, address string) (net.Conn, error) {
	dial := new(net.Dialer).DialContext
	if s.TLS {
		dial = (&tls.Dialer{Config: s.tlsConfig()}).DialContext
	}
	conn, err := dial(ctx, transport, address)
	if err == nil {
		network.DetectSilence(conn, network.SilenceTimeout)
	}
	return conn, err
}

// Kafka returns the options of a Kafka client.
func (s *Settings) Kafka() (opts []kgo.Opt) {
	opts = append(opts, kgohook.DetectSilence())
	if s.TLS {
		opts = append(opts, kgo.DialTLSConfig(s.tlsConfig()))
	}
	switch {
	case s.token != nil:
		return append(opts, kgo.SASL(oauth.Oauth(func(context.Context) (oauth.Auth, error) {
			token, err := s.token()
			return oauth.Auth{Token: token}, err
		})))
	case s.user == "":
		return opts
	}
	login := scram.Auth{User: s.user, Pass: s.password}
	all := []ksasl.Mechanism{login.AsSha512Mechanism(), login.AsSha256Mechanism(), plain.Auth{User: s.user, Pass: s.password}.AsMechanism()}
	return append(opts, kgo.SASL(slices.DeleteFunc(all, func(m ksasl.Mechanism) bool {
		if s.mechanism == "" {
			return m.Name() == sasl.Plain && !s.TLS
		}
		return m.Name() != s.mechanism
	})...))
}

// Anonymous returns a copy without the password or token.
func (s *Settings) Anonymous() *Settings {
	return &Settings{TLS: s.TLS, cas: s.cas, certificate: s.certificate, anyHostname: s.anyHostname}
}

// Flight returns the options of a Flight client.
func (s *Settings) Flight() (opts []grpc.DialOption) {
	if s.TLS {
		opts = append(opts, grpc.WithTransportCredentials(credentials.NewTLS(s.tlsConfig())))
	}
	if s.user != "" || s.token != nil {
		opts = append(opts, grpc.WithPerRPCCredentials(callCredentials{s}))
	}
	return opts
}

type callCredentials struct{ *Settings }

// RequireTransportSecurity implements credentials.PerRPCCredentials.
func (callCredentials) RequireTransportSecurity() bool { return false }

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (c callCredentials) GetRequestMetadata(_ context.Context, uris ...string) (map[string]string, error) {
	if c.token != nil {
		token, err := c.token()
		return map[string]string{"authorization": "Bearer " + token}, err
	}
	if !c.TLS && c.mechanism != sasl.Plain && !slices.ContainsFunc(uris, isLoopback) {
		return nil, errors.New("the password would cross the network unencrypted: add --tls, or confirm with --sasl-mechanism PLAIN")
	}
	return map[string]string{"authorization": "Basic " + base64.StdEncoding.EncodeToString([]byte(c.user+":"+c.password))}, nil
}

func isLoopback(uri string) bool {
	u, err := url.Parse(uri)
	if err != nil {
		return false
	}
	ip, _ := netip.ParseAddr(u.Hostname())
	return ip.IsLoopback() || u.Hostname() == "localhost"
}
