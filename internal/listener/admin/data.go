package admin

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// DataAPI is the routes by which applications send events and read tables. Unlike an [API] it takes API tokens, also as the
// query parameter "token", and the pages of some other origins.
type DataAPI struct {
	// Paths are the patterns of an http.ServeMux that cover its routes.
	Paths []string
	// Origins, such as https://example.com, are those whose pages may call it.
	Origins []string
	// BeaconPaths are those to which these pages may POST with the browser's credentials. navigator.sendBeacon always asks for that, and
	// the browser drops a beacon that is denied it. Their answers must reveal nothing that needs a login.
	BeaconPaths []string
	// WriteError writes a refusal in the form that the clients of a route expect.
	WriteError func(w http.ResponseWriter, r *http.Request, status int, message string)
}

// Unavailable stands in for the routes while the node starts or stops.
func (d DataAPI) Unavailable() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		d.WriteError(w, r, http.StatusServiceUnavailable, unavailable)
	})
}

// Routes pass the callers that rule admits to h, which finds them with auth.FromContext and checks their rights.
func (d DataAPI) Routes(rule Admission, h http.Handler) Routes {
	routes, guarded := Routes{}, d.guard(rule, h)
	for _, path := range d.Paths {
		routes[path] = guarded
	}
	return routes
}

func (d DataAPI) guard(rule Admission, next http.Handler) http.Handler {
	admitted := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !rule.admits(r) {
			d.WriteError(w, r, http.StatusForbidden, "at this address a request needs a token; 'tidemark token create' makes one")
			return
		}
		next.ServeHTTP(w, r)
	})
	return soon(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cache-Control", "no-store")
		origin := r.Header.Get("Origin")
		isListed := slices.ContainsFunc(d.Origins, func(listed string) bool { return strings.EqualFold(listed, origin) })
		if isListed {
			h.Set("Access-Control-Allow-Origin", origin)
			h.Set("Access-Control-Expose-Headers", "Retry-After, Tidemark-Warning")
		}
		if isListed && slices.Contains(d.BeaconPaths, r.URL.Path) {
			h.Set("Access-Control-Allow-Credentials", "true")
		}
		switch {
		case !isListed && isCrossOrigin(r):
			d.WriteError(w, r, http.StatusForbidden, "pages of other origins are refused, unless http-origins lists them")
			return
		case isListed && r.Method == http.MethodOptions:
			answerPreflight(w, r)
			return
		}
		if token := r.URL.Query().Get("token"); token != "" {
			r.Header.Set("Authorization", "Bearer "+token)
		}
		refuse := func(w http.ResponseWriter, status int, message string) { d.WriteError(w, r, status, message) }
		access{tokens: true}.guardWith(rule.Authenticator, admitted, refuse).ServeHTTP(w, r)
	}))
}

// isCrossOrigin reports whether a browser makes the request for a page of another origin. Unlike http.CrossOriginProtection it counts
// a GET too, since the page could time it.
func isCrossOrigin(r *http.Request) bool {
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" {
		return site != "same-origin" && site != "none"
	}
	origin := r.Header.Get("Origin")
	if origin == "" {
		return false
	}
	page, err := url.Parse(origin)
	return err != nil || page.Host != r.Host
}

// answerPreflight allows any header.
func answerPreflight(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Access-Control-Allow-Methods", "GET, POST")
	h.Set("Access-Control-Allow-Headers", r.Header.Get("Access-Control-Request-Headers"))
	h.Set("Access-Control-Max-Age", "600")
	w.WriteHeader(http.StatusNoContent)
}

// IsOrigin reports whether text is spelled as a browser spells the origin of a page.
func IsOrigin(text string) bool {
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || strings.Contains(text, "*") {
		return false
	}
	hasDefaultPort := (u.Scheme == "http" && u.Port() == "80") || (u.Scheme == "https" && u.Port() == "443")
	return text == u.Scheme+"://"+u.Host && !hasDefaultPort
}
