package security

import (
	"net/netip"

	"github.com/tidemark-io/tidemark/internal/security/auth"
)

// Identity is what work that outlives a request keeps of the session that asked for it. It holds no credentials.
type Identity struct {
	Principal string     `json:"principal,omitempty"`
	Host      netip.Addr `json:"host,omitzero"`
	// Restricted means that ACLs apply, and Stored that the cluster has a password for the user.
	Restricted bool `json:"restricted,omitempty"`
	Stored     bool `json:"stored,omitempty"`
}

// Identify returns the identity of a session, which may be nil.
func (s *Service) Identify(session *auth.Session) Identity {
	if session == nil {
		return Identity{}
	}
	return Identity{
		Principal: session.Principal, Host: session.Host, Restricted: session.Authorizer != nil && session.Authorizer != s.exempting,
		Stored: s.Policy().Credentials().HasUser(session.UserName()),
	}
}

// SessionOf returns a session with the current rights of an identity. It is revoked while a stored user does not exist.
func (s *Service) SessionOf(id Identity) *auth.Session {
	if id.Principal == "" {
		return nil
	}
	session := &auth.Session{Principal: id.Principal, Host: id.Host}
	if id.Restricted {
		session.Authorizer = s.authorizer
	}
	session.Revoked = func() error {
		if id.Stored && !s.Policy().Credentials().HasUser(session.UserName()) {
			return errUserDeleted
		}
		return nil
	}
	return session
}
