package auth

import "slices"

// Scope limits the session of an API token to a part of its creator's rights.
type Scope struct {
	// Token is the token's name.
	Token string
	// Operation is Read or Write. It is allowed on the topic resources in Names, and so is Describe.
	Operation Operation
	Names     []string
	// Sender, unless it is empty, is the kind of webhook whose signature each request needs, made with one of Secrets.
	Sender  string
	Secrets []string
}

func (s *Scope) permits(op Operation, r Resource) bool {
	return (op == s.Operation || op == Describe) && r.Type == TopicResource && slices.Contains(s.Names, r.Name)
}

// TokenScope returns the scope of a session that an API token has opened, and nil for any other.
func (s *Session) TokenScope() *Scope {
	if s == nil {
		return nil
	}
	return s.Scope
}

// Creator returns the session without the limits of its token, if it has one.
func (s *Session) Creator() *Session {
	if s.TokenScope() == nil {
		return s
	}
	creator := *s
	creator.Scope = nil
	return &creator
}

// Actor names the client in messages. Sessions with the same actor have the same rights at the same host.
func (s *Session) Actor() string {
	if s.Scope != nil {
		return "token " + s.Scope.Token
	}
	return s.Principal
}
