package admin

import (
	"errors"
	"net/http"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// Authenticator identifies the callers of a listener with access control.
type Authenticator interface {
	// AuthenticateHTTP returns the session of a request. The text of an error is shown to the caller.
	AuthenticateHTTP(*http.Request) (*auth.Session, error)
}

// access declares who may call a route. Handlers find the caller with auth.FromContext.
type access struct {
	public  bool
	cluster auth.Operation // needed on the cluster, unless zero
	tokens  bool           // API tokens are accepted
}

var (
	public   = access{public: true} // anyone; a caller without valid credentials gets a session without rights
	signedIn = access{}             // any authenticated caller; the handler authorizes what it shows
)

func onCluster(op auth.Operation) access { return access{cluster: op} }

func (a access) guard(authenticator Authenticator, next http.Handler) http.Handler {
	return a.guardWith(authenticator, next, func(w http.ResponseWriter, status int, message string) { http.Error(w, message, status) })
}

func (a access) guardWith(authenticator Authenticator, next http.Handler, refuse func(w http.ResponseWriter, status int, message string)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var session *auth.Session
		var err error
		if authenticator != nil {
			session, err = authenticator.AuthenticateHTTP(r)
		}
		if session.TokenScope() != nil && !a.tokens {
			err = errors.New("an API token only sends events and reads tables; log in as a user")
		}
		switch {
		case err != nil && a.public:
			session = auth.Nobody()
		case errors.Is(err, auth.ErrUnavailable):
			refuse(w, http.StatusServiceUnavailable, err.Error())
			return
		case err != nil:
			w.Header().Set("WWW-Authenticate", `Basic realm="Tidemark", charset="UTF-8"`)
			refuse(w, http.StatusUnauthorized, err.Error())
			return
		case a.cluster != 0:
			if err := session.Authorize(a.cluster, auth.Cluster()); err != nil {
				refuse(w, http.StatusForbidden, err.Error())
				return
			}
		}
		if !a.public {
			keepConnection(r)
		}
		next.ServeHTTP(w, r.WithContext(auth.NewContext(r.Context(), session)))
	})
}

// seesDetails reports whether a probe may name partitions, files and errors to its caller.
func seesDetails(r *http.Request) bool {
	return auth.Allowed(r.Context(), auth.Describe, auth.Cluster())
}

func userOf(r *http.Request) string { return auth.FromContext(r.Context()).UserName() }
