package security_test

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
	"github.com/tidemark-io/tidemark/internal/service/security/oauth"
)

func verifier(t *testing.T, c oauth.Config) func(token string) error {
	v, err := oauth.New(c, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	return func(token string) error {
		_, err := v.Verify(t.Context(), token)
		return err
	}
}

func TestBadTokensAreRefusedWithTheirReason(t *testing.T) {
	issuer := authtest.NewIssuer(t.TempDir())
	verify := verifier(t, issuer.Config)
	with := func(claim string, value any) string { return issuer.Token("a", map[string]any{claim: value}) }
	good, other := with("aud", []string{"x", "tidemark"}), with("sub", "admin")
	require.NoError(t, verify(good))
	for reason, token := range map[string]string{
		"has expired":      with("exp", time.Now().Unix()-1),
		"no expiry":        with("exp", nil),
		"not valid yet":    with("nbf", time.Now().Unix()+1800),
		"another audience": with("aud", "x"),
		"another issuer":   with("iss", "x"),
		`no claim "sub"`:   with("sub", ""),
		"not a JWT signed": authtest.Unsigned(good),
		"matches no key":   authtest.NewIssuer(t.TempDir()).Token("a", nil),
		"signature":        other[:strings.LastIndex(other, ".")] + good[strings.LastIndex(good, "."):],
	} {
		require.ErrorContains(t, verify(token), reason)
	}
}

func TestRotatedKeysAreFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		first := authtest.NewIssuer(dir)
		verify := verifier(t, first.Config)
		require.NoError(t, verify(first.Token("a", nil)))
		second := authtest.NewIssuer(dir)
		require.Error(t, verify(second.Token("a", nil)), "fetches are spaced out")
		<-time.After(5 * time.Second)
		require.NoError(t, verify(second.Token("a", nil)))
		authtest.NewIssuer(dir)
		<-time.After(5 * time.Minute)
		require.Error(t, verify(second.Token("a", nil)), "the key was withdrawn")
	})
}

func TestKeysAreFetchedOverHTTPAndAnOutageIsRetriable(t *testing.T) {
	issuer, mux := authtest.NewIssuer(t.TempDir()), http.NewServeMux()
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(issuer.JWKS) })
	server := httptest.NewServer(mux)
	defer server.Close()
	c := issuer.Config
	c.JWKSURL = server.URL + "/keys"
	require.NoError(t, verifier(t, c)(issuer.Token("a", nil)))
	c.JWKSURL = server.URL + "/missing"
	require.ErrorIs(t, verifier(t, c)(issuer.Token("a", nil)), auth.ErrUnavailable)
}
