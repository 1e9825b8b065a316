package admin

import (
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/securitytest"
)

// secretStatus names a topic wherever it can.
type secretStatus struct{}

func (secretStatus) Health() error { return errors.New("secret-0 failed") }
func (secretStatus) Readiness() Readiness {
	return Readiness{Failed: []string{"secret-0"}, Warnings: []string{"secret", "retention fails"}, PublicWarnings: []string{"retention fails"}}
}
func (secretStatus) Overview() Overview { return Overview{} }

func TestEveryRouteRefusesAnonymousAndRightlessCallers(t *testing.T) {
	f := securitytest.New(t)
	o := Options{
		Status: secretStatus{}, Metrics: http.NotFoundHandler(), LogLevel: new(slog.LevelVar), GroupMetrics: &Switch{},
		Authenticator: f.Gate(security.HTTP, auth.SASLPlaintext),
	}
	call := func(pattern, authorization string) *httptest.ResponseRecorder {
		method, path, _ := strings.Cut(regexp.MustCompile(`\{.*?\}`).ReplaceAllString(strings.TrimSuffix(pattern, "{$}"), "x"), " ")
		r, w := httptest.NewRequest(method, "http://localhost"+path, nil), httptest.NewRecorder()
		r.RemoteAddr = "127.0.0.1:1"
		r.Header.Set("Authorization", authorization)
		New(o).http.Handler.ServeHTTP(w, r)
		return w
	}
	alice := securitytest.Basic("alice", securitytest.Password)
	var open, withoutRights []string
	for _, r := range routes(o) {
		if w := call(r.pattern, ""); w.Code != http.StatusUnauthorized {
			open = append(open, r.pattern)
			require.NotContains(t, w.Body.String(), "secret")
		} else if call(r.pattern, alice).Code != http.StatusForbidden {
			withoutRights = append(withoutRights, r.pattern)
		}
	}
	require.Equal(t, []string{"GET /healthz", "GET /readyz", "GET /insync"}, open)
	require.Equal(t, []string{"GET /{$}"}, withoutRights)
	require.Regexp(t, "retention fails.*has problems", call("GET /readyz", "").Body.String())

	f.Allow(auth.Describe, auth.Cluster())
	require.Equal(t, http.StatusOK, call("GET /status", alice).Code)
	require.Contains(t, call("GET /readyz", alice).Body.String(), "secret")
	require.Equal(t, http.StatusUnauthorized, call("GET /status", securitytest.Basic("alice", "wrong")).Code)
}
