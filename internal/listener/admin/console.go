package admin

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// Console is a web application that shows data and takes actions. It is served to callers who have logged in, and to others
// only as its fields allow; the rest get the status page at /.
type Console struct {
	// Handler answers /, /static/ and /api/.
	Handler http.Handler
	// Local admits callers on this machine who use a loopback name and no proxy.
	Local bool
	// Hosts admits every caller who uses one of these host names. A page of another site cannot, even by DNS rebinding.
	Hosts []string
}

func (c *Console) admits(r *http.Request) bool {
	if s := auth.FromContext(r.Context()); s != nil && (s.Principal != auth.Anonymous || s.Scope != nil) {
		return true
	}
	return (c.Local && IsLocal(r)) ||
		slices.ContainsFunc(c.Hosts, func(host string) bool { return strings.EqualFold(hostName(host), hostName(r.Host)) })
}

func hostName(host string) string { return (&url.URL{Host: host}).Hostname() }

// or serves the console to those it admits. A nil Console admits nobody.
func (c *Console) or(otherwise http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c != nil && c.admits(r) {
			c.Handler.ServeHTTP(w, r)
		} else {
			otherwise.ServeHTTP(w, r)
		}
	})
}

func consoleClosed(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "the console is closed at this address: give http-listen a login, or name this host in console-hosts", http.StatusForbidden)
}
