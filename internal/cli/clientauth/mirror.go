package clientauth

import (
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/service/security/sasl"
)

// ReadSource reads the client.properties of a mirror's source, and the files that it names, for the servers to use. It also returns
// bootstrap.servers and the names of properties that have no effect.
func ReadSource(file string) (secrets *mirrorapi.Secrets, servers, unused []string, err error) {
	s := &Settings{}
	rest, err := s.takeProperties(file)
	if err == nil {
		secrets, err = s.secrets()
	}
	if err != nil {
		return nil, nil, nil, fmt.Errorf("%s: %w", file, err)
	}
	rest.take("basic.auth.credentials.source", "schema.registry.basic.auth.credentials.source")
	secrets.RegistryLogin = rest.take("basic.auth.user.info", "schema.registry.basic.auth.user.info")
	return secrets, s.Servers, slices.Sorted(maps.Keys(rest)), nil
}

func (s *Settings) secrets() (_ *mirrorapi.Secrets, err error) {
	out := &mirrorapi.Secrets{TLS: s.TLS, AnyHostname: s.anyHostname, Mechanism: strings.ToUpper(s.mechanism), User: s.user, Password: s.password}
	switch {
	case s.grant != nil:
		out.Mechanism, out.TokenURL, out.Scopes = sasl.OAuthBearer, s.grant.TokenURL, s.grant.Scopes
		out.User, out.Password = s.grant.ClientID, s.grant.ClientSecret
	case s.token != nil || out.Mechanism == sasl.OAuthBearer:
		return nil, errors.New("a mirror renews its own tokens: give sasl.oauthbearer.token.endpoint.url as a URL, with a client id and secret")
	}
	for _, ca := range s.cas {
		out.CAs = append(out.CAs, ca.Raw)
	}
	if s.certificate != nil {
		out.Certificate = s.certificate.Certificate
		out.Key, err = x509.MarshalPKCS8PrivateKey(s.certificate.PrivateKey)
	}
	return out, err
}
