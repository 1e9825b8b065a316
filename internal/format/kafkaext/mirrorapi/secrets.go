package mirrorapi

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/tidemark-io/tidemark/internal/base/network"
)

// Secrets say how a mirror connects to its source. They name no files, so every node can use them. No response has them.
type Secrets struct {
	TLS bool `json:"tls,omitempty"`
	// CAs (none: the system's) and Certificate are DER, Key is PKCS #8.
	CAs         [][]byte `json:"cas,omitempty"`
	Certificate [][]byte `json:"certificate,omitempty"`
	Key         []byte   `json:"key,omitempty"`
	AnyHostname bool     `json:"any_hostname,omitempty"`

	// With OAUTHBEARER, User and Password are the client's id and secret at TokenURL.
	Mechanism string   `json:"mechanism,omitempty"`
	User      string   `json:"user,omitempty"`
	Password  string   `json:"password,omitempty"`
	TokenURL  string   `json:"token_url,omitempty"`
	Scopes    []string `json:"scopes,omitempty"`

	RegistryLogin string `json:"registry_login,omitempty"` // USER:PASSWORD
}

// Confidential reports whether there is anything that must be stored encrypted.
func (s *Secrets) Confidential() bool {
	return s.Key != nil || s.User+s.Password+s.TokenURL+s.RegistryLogin != ""
}

// TLSConfig returns the trust and the identity for connections to the source.
func (s *Secrets) TLSConfig() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if len(s.CAs) > 0 {
		config.RootCAs = x509.NewCertPool()
	}
	if err := s.addCAs(config.RootCAs); err != nil {
		return nil, err
	}
	if len(s.Certificate) > 0 {
		key, err := x509.ParsePKCS8PrivateKey(s.Key)
		if err != nil {
			return nil, fmt.Errorf("the key of the client certificate: %w", err)
		}
		config.Certificates = []tls.Certificate{{Certificate: s.Certificate, PrivateKey: key}}
	}
	if s.AnyHostname {
		config.InsecureSkipVerify = true
		config.VerifyConnection = func(state tls.ConnectionState) error {
			options := x509.VerifyOptions{Roots: config.RootCAs, Intermediates: x509.NewCertPool()}
			for _, c := range state.PeerCertificates[1:] {
				options.Intermediates.AddCert(c)
			}
			_, err := state.PeerCertificates[0].Verify(options)
			return err
		}
	}
	return config, nil
}

// RegistryTLSConfig trusts the system's authorities and the source's: a registry often has a public certificate.
func (s *Secrets) RegistryTLSConfig() (*tls.Config, error) {
	strict := Secrets{Certificate: s.Certificate, Key: s.Key}
	config, err := strict.TLSConfig()
	if err != nil {
		return nil, err
	}
	config.RootCAs, err = x509.SystemCertPool()
	if err != nil {
		config.RootCAs = x509.NewCertPool()
	}
	return config, s.addCAs(config.RootCAs)
}

func (s *Secrets) addCAs(pool *x509.CertPool) error {
	for _, der := range s.CAs {
		ca, err := x509.ParseCertificate(der)
		if err != nil {
			return fmt.Errorf("the source's certificate authority: %w", err)
		}
		pool.AddCert(ca)
	}
	return nil
}

// Kafka returns the options of a client of the source.
func (s *Secrets) Kafka() (opts []kgo.Opt, err error) {
	if s.TLS {
		config, err := s.TLSConfig()
		if err != nil {
			return nil, err
		}
		opts = append(opts, kgo.DialTLSConfig(config))
	}
	login := scram.Auth{User: s.User, Pass: s.Password}
	switch s.Mechanism {
	case "":
		if s.User != "" {
			opts = append(opts, kgo.SASL(login.AsSha512Mechanism(), login.AsSha256Mechanism()))
		}
	case "SCRAM-SHA-512":
		opts = append(opts, kgo.SASL(login.AsSha512Mechanism()))
	case "SCRAM-SHA-256":
		opts = append(opts, kgo.SASL(login.AsSha256Mechanism()))
	case "PLAIN":
		opts = append(opts, kgo.SASL(plain.Auth{User: s.User, Pass: s.Password}.AsMechanism()))
	case "OAUTHBEARER":
		opts = append(opts, kgo.SASL(s.bearer()))
	default:
		return nil, fmt.Errorf("the SASL mechanism %q is not supported", s.Mechanism)
	}
	return opts, nil
}

const tokenTimeout = 10 * time.Second

func (s *Secrets) bearer() sasl.Mechanism {
	grant := clientcredentials.Config{TokenURL: s.TokenURL, ClientID: s.User, ClientSecret: s.Password, Scopes: s.Scopes}
	tokens := grant.TokenSource(context.WithValue(context.Background(), oauth2.HTTPClient, &http.Client{Transport: network.Transport{}, Timeout: tokenTimeout}))
	return oauth.Oauth(func(context.Context) (oauth.Auth, error) {
		token, err := tokens.Token()
		if err != nil {
			return oauth.Auth{}, tokenError(err)
		}
		return oauth.Auth{Token: token.AccessToken}, nil
	})
}

// tokenError leaves out the URL and the body of the answer, which may repeat the secret.
func tokenError(err error) error {
	if refused, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		return fmt.Errorf("the token endpoint answered %s", refused.Response.Status)
	}
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err
	}
	return fmt.Errorf("the token endpoint: %w", err)
}
