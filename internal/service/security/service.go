// Package security assembles TLS, authentication, ACLs and quotas for the listeners of a node. A [Service] holds what they share,
// and a [Gate] admits the clients of one listener.
package security

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/hooks"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/certs"
	"github.com/tidemark-io/tidemark/internal/service/security/policy"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

// Events receive what happens. All must be set, return quickly and be safe for concurrent use.
type Events struct {
	// LoginFailed reports a failed TLS handshake or login. user is empty unless it names an existing user.
	LoginFailed func(listener Kind, method, user string, host netip.Addr, err error)
	// Denied reports an operation that the ACLs refused.
	Denied func(*auth.Session, *auth.DeniedError)
	// Throttled reports a pause that a quota imposed.
	Throttled func(quota.Kind, time.Duration)
}

// Options configure a [Service].
type Options struct {
	Transport *Transport
	Meta      policy.Log
	NodeID    int32
	Log       *slog.Logger
	Events    Events
	// Now is the clock of API tokens. Nil is the machine's.
	Now func() time.Time

	// PlaintextPeers allows plaintext connections to other nodes where one of the two has no secured listener. It lets a cluster
	// turn security on one node at a time.
	PlaintextPeers bool
}

// Service is the security of one node. It is safe for concurrent use and runs no goroutine.
type Service struct {
	*Transport
	options    Options
	mapping    certs.Mapping
	verifier   *verifier
	authorizer *auth.Authorizer
	exempting  *auth.Authorizer // for tokens to whose creators no ACL applies
	quotas     *quota.Limiter
	identity   *nodeIdentity // nil if no listener is secured
	store      *policy.Store

	tokenObservers hooks.List[func(name, reason string)]
}

// New reads the users, ACLs and quotas. The caller refreshes [Service.Policy] after each change of the metadata log.
func New(o Options) (*Service, error) {
	store, err := policy.Open(o.Meta, o.Log)
	if err != nil {
		return nil, err
	}
	s := &Service{Transport: o.Transport, options: o, store: store}
	s.mapping, _ = certs.ParseMapping(s.config.PrincipalMapping) // validated
	s.verifier = newVerifier(store.Credentials, s.oauth)
	s.quotas = quota.NewLimiter(store.Quotas, o.Events.Throttled)
	s.authorizer = &auth.Authorizer{ACLs: store.ACLs, IsSuper: s.IsSuperUser, AllowUnprotected: s.config.AllowUnprotected, Denied: o.Events.Denied}
	s.exempting = &auth.Authorizer{ACLs: store.ACLs, IsSuper: func(string) bool { return true }, Denied: o.Events.Denied}
	if s.EnforcesACLs() || slices.ContainsFunc(s.listeners, func(p auth.Protocol) bool { return p != auth.Plaintext }) {
		s.identity, err = newNodeIdentity(o.NodeID)
	}
	return s, err
}

// Register stores the bootstrap user and the node's key in the metadata. The node must have joined its cluster.
func (s *Service) Register(ctx context.Context) error {
	log, store := s.options.Log, s.store
	if err := store.Refresh(); err != nil {
		return err
	}
	if err := s.bootstrap(ctx); err != nil {
		return fmt.Errorf("creating the bootstrap user: %w", err)
	}
	switch acls := len(store.ACLs().ACLs()); {
	case acls > 0 && !s.EnforcesACLs():
		log.Warn("ACLs are stored, but no listener enforces them", "acls", acls)
	case s.EnforcesACLs() && len(store.SuperUsers())+len(s.config.SuperUsers) == 0:
		log.Warn("there is no super user: set TIDEMARK_BOOTSTRAP_USER=NAME:PASSWORD or super.users")
	}
	return s.publishKey(ctx)
}

func (s *Service) bootstrap(ctx context.Context) error {
	name, password, ok := strings.Cut(s.config.BootstrapUser, ":")
	if !ok {
		return nil
	}
	var change auth.Change
	if !s.Policy().Credentials().HasUser(name) {
		for _, m := range auth.SCRAMs() {
			c, err := auth.NewCredential(auth.CredentialID{User: name, Mechanism: m}, password)
			if err != nil {
				return err
			}
			change.SetCredentials = append(change.SetCredentials, c)
		}
	} else if s.verifier.VerifyPassword(ctx, name, password) != nil {
		s.options.Log.Warn("the bootstrap user exists with another password and is left unchanged", "user", name)
		return nil
	}
	if !s.Policy().SuperUsers()[auth.User(name)] {
		change.SuperUsers = []string{name}
	}
	return s.Policy().Apply(ctx, "bootstrap-user", change)
}

// Policy returns the users, ACLs and quotas.
func (s *Service) Policy() *policy.Store { return s.store }

// IsSuperUser reports whether a principal is exempt from ACLs.
func (s *Service) IsSuperUser(principal string) bool {
	return s.Policy().SuperUsers()[principal] || slices.Contains(s.config.SuperUsers, principal)
}

// Quotas returns the limiter that all listeners charge.
func (s *Service) Quotas() *quota.Limiter { return s.quotas }

// Originals is the list to which a part adds itself if it copies the data of one resource to another.
func (s *Service) Originals() *auth.Originals { return &s.authorizer.Originals }
