package auth

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/hooks"
)

// Authorizer is the policy that sessions are checked against. Its functions are safe for concurrent use and do not block.
type Authorizer struct {
	// ACLs returns the ACLs in force. It is called for each decision, so changes reach live connections.
	ACLs func() *Index
	// IsSuper reports whether a principal is exempt from ACLs.
	IsSuper func(principal string) bool
	// AllowUnprotected opens resources without any ACL to everyone (allow.everyone.if.no.acl.found).
	AllowUnprotected bool
	// Denied is told of each refused operation.
	Denied func(*Session, *DeniedError)
	// Originals name the topic resources whose data one with a name has a copy of. Reading the copy needs Read on them too.
	Originals Originals
}

// Originals is the type of [Authorizer.Originals].
type Originals = hooks.List[func(name string) []string]

// Session is the identity of a client. It is immutable once in use. A nil Session is the anonymous client of a listener without
// access control, and may do everything.
type Session struct {
	Principal  string
	Host       netip.Addr
	Node       bool         // another node of the cluster: exempt from quotas
	Expires    time.Time    // zero: never
	Revoked    func() error // says why the credentials were revoked, if they were; may be nil
	Authorizer *Authorizer  // nil: ACLs do not apply
	Scope      *Scope       // nil unless the client has shown an API token; it needs an Authorizer
	Temporary  string       // the database of its temporary tables, if any; see [Temporary]
}

// Nobody returns a session without any right.
func Nobody() *Session { return nobody }

var nobody = &Session{Principal: Anonymous, Authorizer: &Authorizer{
	ACLs:    func() *Index { return &Index{} },
	IsSuper: func(string) bool { return false },
	Denied:  func(*Session, *DeniedError) {},
}}

// ErrUnavailable says that credentials could not be checked, and that the client should try again.
var ErrUnavailable = errors.New("credentials cannot be checked at the moment")

// ErrSessionEnded is matched by the errors of [Session.Check].
var ErrSessionEnded = errors.New("the session has ended")

// Check returns an error once the client must authenticate again.
func (s *Session) Check() error {
	if s != nil && !s.Expires.IsZero() && time.Now().After(s.Expires) {
		return fmt.Errorf("%w: it expired", ErrSessionEnded)
	}
	return s.CheckRevoked()
}

// CheckRevoked is [Session.Check] without the expiry: it fails once the user is deleted, or the key of the token withdrawn.
func (s *Session) CheckRevoked() error {
	if s == nil || s.Revoked == nil {
		return nil
	}
	if cause := s.Revoked(); cause != nil {
		return fmt.Errorf("%w: %w", ErrSessionEnded, cause)
	}
	return nil
}

// UserName returns the principal without its type.
func (s *Session) UserName() string {
	principal := Anonymous
	if s != nil {
		principal = s.Principal
	}
	_, name, _ := strings.Cut(principal, ":")
	return name
}

// IsNode reports whether the client is another node of the cluster.
func (s *Session) IsNode() bool { return s != nil && s.Node }

// NodeClientID begins the client id of a node's connections to other nodes.
const NodeClientID = "tidemark-node-"

// ExemptFromQuotas reports whether the client is a node. Without access control its client id is believed, since such a client
// could as well delete the quotas.
func (s *Session) ExemptFromQuotas(clientID string) bool {
	return s.IsNode() || (s == nil && strings.HasPrefix(clientID, NodeClientID))
}

// Unrestricted reports whether the session is exempt from ACLs.
func (s *Session) Unrestricted() bool {
	return s == nil || (s.Scope == nil && s.isExempt())
}

func (s *Session) isExempt() bool { return s.Authorizer == nil || s.Authorizer.IsSuper(s.Principal) }

// Allowed reports whether the session may do something. It logs nothing, which suits the filtering of lists.
func (s *Session) Allowed(op Operation, r Resource) bool {
	if s == nil {
		return true
	}
	r = r.governing()
	switch {
	case r.Type == TopicResource && IsTemporary(r.Name):
		// It stays visible after a revocation, or the session's statements would change the table that it hides.
		return s.Unrestricted() || (!s.isOthersTemporary(r) && (op == Describe || s.MayCreate(TemporaryTables)))
	case s.Scope != nil && !s.Scope.permits(op, r):
		return false
	case s.isExempt():
		return true
	}
	return s.aclsPermit(op, r) && s.unreadableOriginal(op, r) == ""
}

func (s *Session) aclsPermit(op Operation, r Resource) bool {
	acls := s.Authorizer.ACLs()
	return acls.decide(s.Principal, s.Host, r).permits(op) || (s.Authorizer.AllowUnprotected && !acls.protects(r))
}

// unreadableOriginal returns one of the [Authorizer.Originals] whose ACLs forbid an operation on its copy, or "".
func (s *Session) unreadableOriginal(op Operation, r Resource) string {
	if op != Read || r.Type != TopicResource {
		return ""
	}
	for _, originals := range s.Authorizer.Originals.All() {
		for _, name := range originals(r.Name) {
			if !s.aclsPermit(Read, Topic(name).governing()) {
				return name
			}
		}
	}
	return ""
}

// Authorize returns a [*DeniedError], and reports the denial, unless the session may do something. It does not retain r.Name.
func (s *Session) Authorize(op Operation, r Resource) error {
	if s.Allowed(op, r) {
		return nil
	}
	if original := s.unreadableOriginal(op, r); original != "" && s.aclsPermit(op, r) { // the right that is missing
		r.Name = original
	}
	err := &DeniedError{s.Actor(), op, Resource{r.Type, strings.Clone(r.Name)}}
	s.Authorizer.Denied(s, err)
	return err
}

// MayCreate reports whether the session may create a topic or table: it has Create on the cluster or on the name.
func (s *Session) MayCreate(name string) bool {
	return (!IsTemporary(name) && s.Allowed(Create, Cluster())) || s.Allowed(Create, Topic(name))
}

// AuthorizeCreate is [Session.Authorize] for [Session.MayCreate].
func (s *Session) AuthorizeCreate(name string) error {
	if s.MayCreate(name) {
		return nil
	}
	return s.Authorize(Create, Topic(name))
}

// AuthorizeProducer authorizes the allocation of a producer id: Write on any topic, or IdempotentWrite on the cluster.
func (s *Session) AuthorizeProducer() error {
	if s.Allowed(Write, Topic(unnamed)) || s.Temporary != "" {
		return nil
	}
	if s.Scope == nil && s.Authorizer.ACLs().permitsAny(s.Principal, s.Host, Write, TopicResource) {
		return nil
	}
	return s.Authorize(IdempotentWrite, Cluster())
}

// Operations returns Kafka's bit field of authorized operations: bit n is set if operation n is allowed.
func (s *Session) Operations(r Resource) (bits int32) {
	for _, op := range r.Type.Operations() {
		if s.Allowed(op, r) {
			bits |= 1 << op
		}
	}
	return bits
}

// DeniedError says that the ACLs do not allow an operation.
type DeniedError struct {
	Principal string
	Operation Operation
	Resource  Resource
}

func (e *DeniedError) Error() string {
	return fmt.Sprintf("%s is not authorized to %s %s", e.Principal, e.Operation, e.Resource)
}

// LocalAddr is the remote address of an in-process connection that acts for a session. Listeners do not authenticate it.
type LocalAddr struct{ Session *Session }

// Network implements net.Addr.
func (LocalAddr) Network() string { return "local" }

func (LocalAddr) String() string { return "local" }

// HostOf returns the IP address of a peer as ACLs compare it, or the zero address if it has none.
func HostOf(remote net.Addr) netip.Addr {
	addr, _ := netip.ParseAddrPort(remote.String())
	return addr.Addr().Unmap().WithZone("")
}
