package clientauth

import (
	"crypto/x509"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
)

func file(t *testing.T, text string) string {
	name := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
	return name
}

func load(t *testing.T, properties string, args ...string) (*Settings, error) {
	c := &cobra.Command{}
	c.SetIn(strings.NewReader(""))
	c.SetErr(io.Discard)
	f := AddFlags(c)
	require.NoError(t, c.ParseFlags(append(args, "--command-config", file(t, properties))))
	return f.Settings()
}

const javaLogin = "security.protocol = SASL_PLAINTEXT\nsasl.jaas.config=a.Module required \\\n username=\"ann\" \\\n password=\"${p}; \\\\\"ä\";\n"

func TestPropertiesAreReadAsEditorsSaveThem(t *testing.T) {
	for _, text := range []string{
		javaLogin, "\uFEFF" + strings.ReplaceAll(javaLogin, "\n", "\r\n"),
		"security.protocol=sasl_plaintext\nsasl.username=ann\nsasl.password=${p}; \"ä",
	} {
		s, err := load(t, text)
		require.NoError(t, err)
		require.Equal(t, &Settings{user: "ann", password: `${p}; "ä`}, s)
	}
}

func TestFlagsWinOverVariablesAndVariablesOverTheFile(t *testing.T) {
	_, err := load(t, javaLogin, "--user", "bob")
	require.ErrorContains(t, err, "has no password", "the password of another user is not sent")
	t.Setenv("TIDEMARK_CLIENT_USER", "eve:x")
	s, err := load(t, javaLogin)
	require.NoError(t, err)
	require.Equal(t, "eve", s.user)
	s, err = load(t, javaLogin, "--user", "bob:y:z")
	require.NoError(t, err)
	require.Equal(t, &Settings{user: "bob", password: "y:z"}, s)
	_, err = callCredentials{s}.GetRequestMetadata(t.Context(), "https://tidemark.invalid/service")
	require.ErrorContains(t, err, "unencrypted")
}

func TestEveryKindOfTrustStoreIsRead(t *testing.T) {
	ca := authtest.NewCA(t.TempDir())
	pem, err := os.ReadFile(ca.File)
	require.NoError(t, err)
	p12, err := pkcs12.Modern.EncodeTrustStore([]*x509.Certificate{ca.Certificate}, "changeit")
	require.NoError(t, err)
	var jks strings.Builder
	store := keystore.New()
	require.NoError(t, store.SetTrustedCertificateEntry("ca", keystore.TrustedCertificateEntry{
		CreationTime: time.Now(), Certificate: keystore.Certificate{Type: "X.509", Content: ca.Certificate.Raw},
	}))
	require.NoError(t, store.Store(&jks, []byte("changeit")))
	for _, setting := range []string{
		"location=" + ca.File, "location=" + file(t, string(p12)), "location=" + file(t, jks.String()),
		"certificates=" + strings.ReplaceAll(strings.TrimSpace(string(pem)), "\n", " \\\n"),
	} {
		s, err := load(t, "security.protocol=SSL\nssl.truststore.password=changeit\nssl.truststore."+setting)
		require.NoError(t, err)
		require.True(t, len(s.cas) == 1 && s.cas[0].Equal(ca.Certificate))
	}
	withoutPassword, err := load(t, "security.protocol=SSL\nssl.truststore.location="+file(t, jks.String()))
	require.NoError(t, err)
	require.Len(t, withoutPassword.cas, 1)
}

func TestClientCredentialsAreExchangedForAToken(t *testing.T) {
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, secret, _ := r.BasicAuth()
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"access_token":"`+id+secret+`"}`)
	}))
	defer issuer.Close()
	s, err := load(t, "security.protocol=SASL_SSL\nsasl.jaas.config=m required clientId='a' clientSecret=b;\nsasl.oauthbearer.token.endpoint.url="+issuer.URL)
	require.NoError(t, err)
	token, err := s.token()
	require.NoError(t, err)
	require.Equal(t, "ab", token)
}

func TestWhatAFlagImpliesWinsOverVariablesAndTheFile(t *testing.T) {
	t.Setenv("TIDEMARK_CLIENT_TLS", "false")
	s, err := load(t, "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER", "--user", "a:b", "--tls-ca", authtest.NewCA(t.TempDir()).File)
	require.NoError(t, err)
	require.True(t, s.TLS)
}

func TestVariablesThatOverrideAnExplicitFileAreNamed(t *testing.T) {
	warnings := func(args ...string) string {
		var out strings.Builder
		c := &cobra.Command{}
		c.SetErr(&out)
		f := AddFlags(c)
		require.NoError(t, c.ParseFlags(append(args, "--command-config", file(t, javaLogin))))
		_, err := f.Settings()
		require.NoError(t, err)
		return out.String()
	}
	require.Empty(t, warnings())
	t.Setenv("TIDEMARK_CLIENT_USER", "admin:secret")
	require.Contains(t, warnings(), "the credentials in TIDEMARK_CLIENT_USER override --command-config")
	require.NotContains(t, warnings(), "secret")
	require.Empty(t, warnings("--user", "bob:x"))
}

func TestAUserAndATokenTogetherAreRefused(t *testing.T) {
	_, err := load(t, "", "--user", "ann:x", "--token-file", file(t, "token"))
	require.ErrorContains(t, err, "both a user and a token")
}
