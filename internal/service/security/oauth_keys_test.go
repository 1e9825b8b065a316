package security_test

import (
	"log/slog"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
	"github.com/tidemark-io/tidemark/internal/service/security/oauth"
)

func publish(t *testing.T, issuer *authtest.Issuer, jwks string) {
	require.NoError(t, os.WriteFile(strings.TrimPrefix(issuer.Config.JWKSURL, "file://"), []byte(jwks), 0o600))
}

func TestAnEmptyKeySetWithdrawsTheKeysAndABrokenOneDoesNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		issuer := authtest.NewIssuer(t.TempDir())
		verify, token := verifier(t, issuer.Config), issuer.Token("a", nil)
		require.NoError(t, verify(token))
		for _, broken := range []string{``, `{"keys":[`, `{"error":"maintenance"}`} {
			publish(t, issuer, broken)
			<-time.After(5 * time.Minute)
			require.NoError(t, verify(token), broken)
		}
		publish(t, issuer, `{"keys":[]}`)
		<-time.After(5 * time.Minute)
		require.ErrorContains(t, verify(token), "matches no key")
	})
}

func TestPaddedKeysAreReadAndUnusableOnesLogged(t *testing.T) {
	issuer := authtest.NewIssuer(t.TempDir())
	padded := regexp.MustCompile(`("[xy]":"[^"]+)"`).ReplaceAllString(string(issuer.JWKS), `$1="`)
	require.Equal(t, 2, strings.Count(padded, "="))
	publish(t, issuer, strings.Replace(padded, "[", `[{"kty":"other","kid":"odd"},`, 1))
	var log strings.Builder
	v, err := oauth.New(issuer.Config, slog.New(slog.NewTextHandler(&log, nil)))
	require.NoError(t, err)
	_, err = v.Verify(t.Context(), issuer.Token("a", nil))
	require.NoError(t, err)
	require.Contains(t, log.String(), `skipped" position=1 kid=odd`)
}
