package admin

import "net/http"

// API is a REST service below one path. It refuses requests that a browser makes for another site.
type API struct {
	// Path is the prefix of its routes, such as "/registry". The handler sees paths with it.
	Path string
	// WriteError writes a refusal in the form that the service's clients expect.
	WriteError func(w http.ResponseWriter, status int, message string)
	// Credentials, if set, returns the Authorization header of a request that carries its login elsewhere, or "".
	// It runs before the caller is known, so it must read little.
	Credentials func(w http.ResponseWriter, r *http.Request) string
}

// Unavailable stands in for the service while the node starts or stops.
func (a API) Unavailable() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		a.WriteError(w, http.StatusServiceUnavailable, unavailable)
	})
}

const unavailable = "the server is starting or stopping, or is rejoining its cluster; try again"

// Routes pass the callers that rule admits to h, which finds them with auth.FromContext and checks their ACLs.
func (a API) Routes(rule Admission, h http.Handler) Routes {
	guarded := a.guard(rule, h)
	return Routes{a.Path: guarded, a.Path + "/": guarded}
}

func (a API) guard(rule Admission, h http.Handler) http.Handler {
	origins := http.NewCrossOriginProtection()
	admitted := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !rule.admits(r):
			a.WriteError(w, http.StatusForbidden, a.Path+" is closed at this address: give http-listen a login, or name this host in console-hosts")
		case origins.Check(r) != nil:
			a.WriteError(w, http.StatusForbidden, "requests from other sites are refused")
		default:
			h.ServeHTTP(w, r)
		}
	})
	guarded := signedIn.guardWith(rule.Authenticator, admitted, a.WriteError)
	return soon(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Cache-Control", "no-store")
		if a.Credentials != nil {
			authorization := a.Credentials(w, r)
			if authorization != "" {
				r.Header.Set("Authorization", authorization)
			}
		}
		guarded.ServeHTTP(w, r)
	}))
}
