package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
)

// Secured is a running server with ACLs and three further Kafka listeners. Clients of [Server.Addr] may do everything, and so may
// the user "admin". The user of a client certificate is its common name.
type Secured struct {
	*Server
	CA     *authtest.CA
	Issuer *authtest.Issuer // tidemark only

	SSL, SASLSSL, SASLPlaintext string // HOST:PORT
	Flight                      string // SASL_SSL; tidemark only

	pem string // the server's certificate and key
}

const commonNameRule = "RULE:^CN=(.*)$/$1/"

func newSecured(dir string) (s *Secured, err error) {
	s = &Secured{CA: authtest.NewCA(dir), Issuer: authtest.NewIssuer(dir)}
	s.pem = s.CA.Issue("server", authtest.Year).File
	for _, address := range []*string{&s.SSL, &s.SASLSSL, &s.SASLPlaintext, &s.Flight} {
		var failed error
		*address, failed = FreeAddr()
		err = errors.Join(err, failed)
	}
	return s, err
}

func (s *Secured) listeners() string {
	return fmt.Sprintf("SSL://%s,SASL_SSL://%s,SASL_PLAINTEXT://%s", s.SSL, s.SASLSSL, s.SASLPlaintext)
}

// StartSecuredTidemark starts a server with its certificates in dir and its data in dir/data. The caller stops it.
func StartSecuredTidemark(ctx context.Context, binary, dir string, args ...string) (*Secured, error) {
	s, err := NewSecuredTidemark(dir, TidemarkOptions{Dir: filepath.Join(dir, "data"), Binary: binary, Args: args})
	if err != nil {
		return nil, err
	}
	return s, s.Start(ctx)
}

// NewSecuredTidemark prepares a server with its certificates in a directory. It does not start it.
func NewSecuredTidemark(certificates string, o TidemarkOptions) (*Secured, error) {
	s, err := newSecured(certificates)
	if err != nil {
		return nil, err
	}
	oauth := s.Issuer.Config
	o.plain = "PLAINTEXT://"
	o.Args = append([]string{
		"--kafka-listen", s.listeners(), "--flight-listen", "SASL_SSL://" + s.Flight,
		"--tls-cert", s.pem, "--tls-key", s.pem, "--tls-client-ca", s.CA.File, "--ssl.principal.mapping.rules", commonNameRule,
		"--super.users", "User:admin", "--group.initial.rebalance.delay.ms", "0", "--sasl.oauthbearer.jwks.endpoint.url", oauth.JWKSURL,
		"--sasl.oauthbearer.expected.issuer", oauth.Issuer, "--sasl.oauthbearer.expected.audience", oauth.Audiences[0],
	}, o.Args...)
	s.Server, err = NewTidemark(o)
	return s, err
}

// StartSecuredKafka is [StartSecuredTidemark] for Apache Kafka.
func StartSecuredKafka(ctx context.Context, in Install, dir string) (*Secured, error) {
	s, err := newSecured(dir)
	if err != nil {
		return nil, err
	}
	const scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
	s.Server, err = NewKafka(in, KafkaOptions{Dir: dir, Heap: "1g", Listeners: s.listeners(), Settings: map[string]string{
		"listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
		"authorizer.class.name":          "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS;User:admin",
		"ssl.keystore.type": "PEM", "ssl.keystore.location": s.pem, "ssl.truststore.type": "PEM", "ssl.truststore.location": s.CA.File,
		"ssl.client.auth": "required", "ssl.principal.mapping.rules": commonNameRule, "sasl.enabled.mechanisms": "SCRAM-SHA-512",
		"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": scram, "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config": scram,
		"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1", "share.coordinator.state.topic.num.partitions": "1",
	}})
	if err != nil {
		return nil, err
	}
	return s, s.Start(ctx)
}

// TLS returns the configuration of a client with a new certificate for a user.
func (s *Secured) TLS(user string) *tls.Config {
	return s.CA.Client(s.CA.Issue(user, authtest.Year).Pair)
}

// Client returns a client of the SSL listener. The caller closes it.
func (s *Secured) Client(user string, opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(opts, kgo.SeedBrokers(s.SSL), kgo.DialTLSConfig(s.TLS(user)))...)
}
