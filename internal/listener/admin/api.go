package admin

import (
	"net/http"
	"sync/atomic"
)

// APIs are REST services that are served to the callers whom a [Console] with the same Local and Hosts admits.
type APIs struct {
	Services []*API
	Local    bool
	Hosts    []string
	// Data are the routes for applications; nil is none.
	Data *DataAPI
}

// mount adds the services to mux. Nil APIs have none.
func (a *APIs) mount(mux *http.ServeMux, authenticator Authenticator) {
	if a == nil {
		return
	}
	for _, api := range a.Services {
		guarded := api.guard(authenticator, &Console{Local: a.Local, Hosts: a.Hosts})
		mux.Handle(api.Path, guarded)
		mux.Handle(api.Path+"/", guarded)
	}
	if a.Data != nil {
		guarded := a.Data.guard(authenticator, &Console{Local: a.Local, Hosts: a.Hosts})
		for _, path := range a.Data.Paths {
			mux.Handle(path, guarded)
		}
	}
}

// API is a REST service below one path. It refuses requests that a browser makes for another site. Until [API.Serve] is called
// it answers 503.
type API struct {
	// Path is the prefix of its routes, such as "/registry". The handler sees paths with it.
	Path string
	// WriteError writes a refusal in the form that the service's clients expect.
	WriteError func(w http.ResponseWriter, status int, message string)
	// Credentials, if set, returns the Authorization header of a request that carries its login elsewhere, or "".
	// It runs before the caller is known, so it must read little.
	Credentials func(w http.ResponseWriter, r *http.Request) string

	handler atomic.Pointer[http.Handler]
}

// Serve sets the handler, which finds the caller with auth.FromContext and checks its ACLs. With nil the API answers 503 again.
func (a *API) Serve(h http.Handler) { a.handler.Store(&h) }

// guard authenticates a request and passes it to the handler if rule admits the caller.
func (a *API) guard(authenticator Authenticator, rule *Console) http.Handler {
	origins := http.NewCrossOriginProtection()
	admitted := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := a.handler.Load()
		switch {
		case !rule.admits(r):
			a.WriteError(w, http.StatusForbidden, a.Path+" is closed at this address: give http-listen a login, or name this host in console-hosts")
		case origins.Check(r) != nil:
			a.WriteError(w, http.StatusForbidden, "requests from other sites are refused")
		case h == nil || *h == nil:
			a.WriteError(w, http.StatusServiceUnavailable, "the server is starting or stopping, or is rejoining its cluster; try again")
		default:
			(*h).ServeHTTP(w, r)
		}
	})
	guarded := signedIn.guardWith(authenticator, admitted, a.WriteError)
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
