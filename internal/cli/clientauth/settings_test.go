package clientauth

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	ksasl "github.com/twmb/franz-go/pkg/sasl"

	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
	"github.com/tidemark-io/tidemark/internal/service/security/sasl"
)

func TestALoginIsSentOnlyToItsServer(t *testing.T) {
	echoUser := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, _, _ := r.BasicAuth()
		_, _ = io.WriteString(w, user)
	})
	own, other := httptest.NewServer(echoUser), httptest.NewServer(echoUser)
	defer own.Close()
	defer other.Close()
	address, err := url.Parse(own.URL)
	require.NoError(t, err)
	client := (&Settings{user: "ann", password: "secret"}).HTTP(address)
	for target, want := range map[string]string{own.URL: "ann", other.URL: ""} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, target, nil)
		require.NoError(t, err)
		response, err := client.Do(request)
		require.NoError(t, err)
		user, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, want, string(user))
	}
}

func TestPlainIsOfferedOnlyOverTLSOrOnRequest(t *testing.T) {
	offered := func(s Settings) (names []string) {
		client, err := kgo.NewClient(s.Kafka()...) // it connects only for a request
		require.NoError(t, err)
		defer client.Close()
		for _, mechanism := range client.OptValue(kgo.SASL).([]ksasl.Mechanism) {
			names = append(names, mechanism.Name())
		}
		return names
	}
	require.NotContains(t, offered(Settings{user: "ann"}), sasl.Plain)
	require.Contains(t, offered(Settings{user: "ann", TLS: true}), sasl.Plain)
	require.Equal(t, []string{sasl.Plain}, offered(Settings{user: "ann", mechanism: sasl.Plain}))
}

func TestWithoutACheckOfTheHostNameTheAuthorityIsStillChecked(t *testing.T) {
	trusted, other := authtest.NewCA(t.TempDir()), authtest.NewCA(t.TempDir())
	config := (&Settings{cas: []*x509.Certificate{trusted.Certificate}, anyHostname: true}).tlsConfig()
	verify := func(ca *authtest.CA) error {
		return config.VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{ca.Certificate}})
	}
	require.NoError(t, verify(trusted))
	require.ErrorAs(t, verify(other), new(x509.UnknownAuthorityError))
}
