package admin

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

type refusingAuthenticator struct{}

func (refusingAuthenticator) AuthenticateHTTP(r *http.Request) (*auth.Session, error) {
	return nil, errors.New("wrong login " + r.Header.Get("Authorization"))
}

func TestAnAPIIsServedOnlyToTheCallersThatItsRuleAdmits(t *testing.T) {
	api := API{Path: "/things", WriteError: func(w http.ResponseWriter, status int, message string) {
		w.WriteHeader(status)
		fmt.Fprintf(w, "[%s]", message)
	}}
	server, rule := New(Options{}), Admission{Local: true}
	server.Mount(api.Routes(rule, api.Unavailable()))
	post := func(change func(*http.Request)) *httptest.ResponseRecorder {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "http://localhost/things/1", nil)
		r.RemoteAddr = "127.0.0.1:1"
		change(r)
		w := httptest.NewRecorder()
		server.http.Handler.ServeHTTP(w, r)
		return w
	}
	unchanged := func(*http.Request) {}
	require.Equal(t, http.StatusServiceUnavailable, post(unchanged).Code)

	echo := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Method) })
	unmount := server.Mount(api.Routes(rule, echo))
	require.Equal(t, "POST", post(unchanged).Body.String())
	require.Equal(t, http.StatusForbidden, post(func(r *http.Request) { r.RemoteAddr = "192.0.2.1:1" }).Code)
	require.Equal(t, http.StatusForbidden, post(func(r *http.Request) { r.Host = "rebound.example" }).Code)
	require.Equal(t, http.StatusForbidden, post(func(r *http.Request) { r.Header.Set("Sec-Fetch-Site", "cross-site") }).Code)

	unmount()
	require.Equal(t, http.StatusServiceUnavailable, post(unchanged).Code)

	rule.Authenticator = refusingAuthenticator{}
	api.Credentials = func(http.ResponseWriter, *http.Request) string { return "from the form" }
	server.Mount(api.Routes(rule, echo))
	refused := post(unchanged)
	require.Equal(t, http.StatusUnauthorized, refused.Code)
	require.Equal(t, "[wrong login from the form]", refused.Body.String())
}
