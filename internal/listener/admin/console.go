package admin

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// Admission says who may use the console and the APIs: callers who have logged in, and others only as Local and Hosts allow.
type Admission struct {
	// Authenticator has the same meaning as in [Options].
	Authenticator Authenticator
	// Local admits callers on this machine who use a loopback name and no proxy.
	Local bool
	// Hosts admits every caller who uses one of these host names. A page of another site cannot, even by DNS rebinding.
	Hosts []string
}

func (a Admission) admits(r *http.Request) bool {
	if s := auth.FromContext(r.Context()); s != nil && (s.Principal != auth.Anonymous || s.Scope != nil) {
		return true
	}
	return (a.Local && IsLocal(r)) ||
		slices.ContainsFunc(a.Hosts, func(host string) bool { return strings.EqualFold(hostName(host), hostName(r.Host)) })
}

func hostName(host string) string { return (&url.URL{Host: host}).Hostname() }

var consolePatterns = []string{"GET /static/", "GET /api/", "POST /api/", "PATCH /api/", "DELETE /api/"}

// ConsoleRoutes pass /, /static/ and /api/ to console for the callers that rule admits. The rest get the status page at /.
func ConsoleRoutes(rule Admission, console http.Handler) Routes {
	or := func(otherwise http.Handler) http.Handler {
		return signedIn.guard(rule.Authenticator, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if rule.admits(r) {
				console.ServeHTTP(w, r)
			} else {
				otherwise.ServeHTTP(w, r)
			}
		}))
	}
	routes := Routes{"GET /{$}": or(soon(page()))}
	for _, pattern := range consolePatterns {
		routes[pattern] = or(http.HandlerFunc(consoleClosed))
	}
	return routes
}

func consoleClosed(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "the console is closed at this address: give http-listen a login, or name this host in console-hosts", http.StatusForbidden)
}
