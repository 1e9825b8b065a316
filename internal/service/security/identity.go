package security

import (
	"net/netip"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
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

// Caller is what another node needs to act for a session during one call. It holds no credentials, so the node that has the session
// must go on checking that it has not ended.
type Caller struct {
	Identity Identity    `json:"identity"`
	Scope    *auth.Scope `json:"scope,omitempty"`
	// Temporary identifies the temporary tables of the session.
	Temporary string `json:"temporary,omitempty"`
}

// CallerOf describes a session, which may be nil.
func (s *Service) CallerOf(session *auth.Session) Caller {
	caller := Caller{Identity: s.Identify(session)}
	if session != nil {
		caller.Temporary = session.Temporary
	}
	if scope := session.TokenScope(); scope != nil {
		caller.Scope = &auth.Scope{Token: scope.Token, Operation: scope.Operation, Names: scope.Names}
	}
	return caller
}

// SessionFor is [Service.SessionOf] within the scope of the caller's token, if it has one.
func (s *Service) SessionFor(caller Caller) *auth.Session {
	session := s.SessionOf(caller.Identity)
	if session != nil {
		session.Temporary = caller.Temporary
	}
	if caller.Scope == nil {
		return session
	}
	if session == nil {
		return auth.Nobody()
	}
	session.Scope = caller.Scope
	if session.Authorizer == nil {
		session.Authorizer = s.exempting
	}
	return session
}
