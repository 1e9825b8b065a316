package clientauth

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/magiconair/properties"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/tidemark-io/tidemark/internal/base/network"
	"github.com/tidemark-io/tidemark/internal/base/textfile"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/certs"
)

// propertySet holds the properties that have not been used yet.
type propertySet map[string]string

// take removes properties that mean the same in Java and in librdkafka, and returns the first value.
func (p propertySet) take(names ...string) (value string) {
	for _, name := range names {
		value = cmp.Or(value, strings.TrimSpace(p[name]))
		delete(p, name)
	}
	return value
}

var propertyName = regexp.MustCompile(`^[A-Za-z][\w.-]*$`)

// maxFileBytes bounds a file of properties, or with a token.
const maxFileBytes = 1 << 20

// ReadProperties reads a Java properties file. If stdin is not nil, the path "-" stands for it. Errors name the file, and show no values.
func ReadProperties(path string, stdin io.Reader) (map[string]string, error) {
	text, err := textfile.ReadFile(path, stdin, maxFileBytes)
	if err != nil {
		return nil, err
	}
	parsed, err := parseProperties(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return parsed, nil
}

func parseProperties(text string) (map[string]string, error) {
	loader := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true}
	// The library ends a continued line at the LF of a CRLF.
	parsed, err := loader.LoadBytes([]byte(strings.ReplaceAll(text, "\r\n", "\n") + "\n"))
	if err != nil {
		return nil, err
	}
	for i, name := range parsed.Keys() {
		if !propertyName.MatchString(name) { // not quoted: it may be a piece of a secret
			return nil, fmt.Errorf("entry %d is not NAME=VALUE; a value continues on the next line only after a backslash", i+1)
		}
	}
	return parsed.Map(), nil
}

// readProperties applies the file of a Java or librdkafka client, and returns the names of properties that have no effect.
func (s *Settings) readProperties(file string) (unused []string, err error) {
	rest, err := s.takeProperties(file)
	return slices.Sorted(maps.Keys(rest)), err
}

// takeProperties applies a file and returns the properties that are left.
func (s *Settings) takeProperties(file string) (propertySet, error) {
	parsed, err := ReadProperties(file, nil)
	if err != nil {
		return nil, err
	}
	p := propertySet(parsed)
	for server := range strings.FieldsSeq(strings.ReplaceAll(p.take("bootstrap.servers", "metadata.broker.list"), ",", " ")) {
		s.Servers = append(s.Servers, auth.Address(server))
	}
	protocol, err := auth.ParseProtocol(cmp.Or(p.take("security.protocol"), string(auth.Plaintext)))
	s.TLS = protocol.TLS()
	if s.TLS {
		err = errors.Join(s.takeTrust(p), s.takeIdentity(p))
	}
	if protocol.SASL() {
		s.takeLogin(p)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return p, nil
}

func (s *Settings) takeTrust(p propertySet) (err error) {
	const hostCheck = "ssl.endpoint.identification.algorithm"
	if _, set := p[hostCheck]; set {
		s.anyHostname = slices.Contains([]string{"", "none"}, p.take(hostCheck))
	}
	p.take("ssl.truststore.type") // the content says which
	if inline := p.take("ssl.truststore.certificates", "ssl.ca.pem"); inline != "" {
		s.cas, err = certs.ParseCertificates(restorePEM(inline))
	} else if file := p.take("ssl.truststore.location", "ssl.ca.location"); file != "" {
		s.cas, err = loadTrustStore(file, p.take("ssl.truststore.password"))
	}
	return err
}

func (s *Settings) takeIdentity(p propertySet) (err error) {
	p.take("ssl.keystore.type")
	var pair tls.Certificate
	if inline := p.take("ssl.keystore.certificate.chain", "ssl.certificate.pem"); inline != "" {
		pair, err = tls.X509KeyPair(restorePEM(inline), restorePEM(p.take("ssl.keystore.key", "ssl.key.pem")))
	} else if file := p.take("ssl.certificate.location"); file != "" {
		pair, err = certs.LoadKeyPair(file, cmp.Or(p.take("ssl.key.location"), file))
	} else if file := p.take("ssl.keystore.location"); file != "" {
		pair, err = loadKeyStore(file, p.take("ssl.keystore.password"), p.take("ssl.key.password"))
	} else {
		return nil
	}
	s.certificate = &pair
	return err
}

var pemBoundary = regexp.MustCompile(`-----(BEGIN|END) [A-Z ]+-----`)

// restorePEM puts back the line breaks that continuation lines lose.
func restorePEM(text string) []byte { return []byte(pemBoundary.ReplaceAllString(text, "\n$0\n")) }

var (
	jaasOption = regexp.MustCompile(`([\w.]+)\s*=\s*(?:"((?:\\.|[^"\\])*)"|'((?:\\.|[^'\\])*)'|([^\s;]+))`)
	jaasEscape = regexp.MustCompile(`\\(.)`)
)

const tokenTimeout = 15 * time.Second

func (s *Settings) takeLogin(p propertySet) {
	jaas := map[string]string{}
	for _, m := range jaasOption.FindAllStringSubmatch(p.take("sasl.jaas.config"), -1) {
		jaas[m[1]] = jaasEscape.ReplaceAllString(m[2]+m[3]+m[4], "$1")
	}
	s.mechanism = p.take("sasl.mechanism", "sasl.mechanisms")
	s.user, s.password = cmp.Or(p.take("sasl.username"), jaas["username"]), cmp.Or(p.take("sasl.password"), jaas["password"])
	endpoint := p.take("sasl.oauthbearer.token.endpoint.url")
	if endpoint == "" {
		return
	}
	p.take("sasl.login.callback.handler.class", "sasl.oauthbearer.method")
	if file, ok := strings.CutPrefix(endpoint, "file:"); ok {
		s.token = tokenFrom(strings.TrimPrefix(file, "//"), "")
		return
	}
	grant := clientcredentials.Config{
		TokenURL:     endpoint,
		ClientID:     cmp.Or(p.take("sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.id"), jaas["clientId"]),
		ClientSecret: cmp.Or(p.take("sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.client.secret"), jaas["clientSecret"]),
		Scopes:       strings.Fields(cmp.Or(p.take("sasl.oauthbearer.scope"), jaas["scope"])),
	}
	s.grant = &grant
	source := grant.TokenSource(context.WithValue(context.Background(), oauth2.HTTPClient, &http.Client{Transport: network.Transport{}, Timeout: tokenTimeout}))
	s.token = func() (string, error) {
		token, err := source.Token()
		if err != nil {
			return "", err
		}
		return token.AccessToken, nil
	}
}
