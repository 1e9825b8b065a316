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
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/hooks"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/certs"
	"github.com/tidemark-io/tidemark/internal/service/security/oauth"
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
	Config
	Listeners []auth.Protocol // of every listener of the node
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
	options    Options
	certs      *certs.Reloader // nil without TLS
	mapping    certs.Mapping
	verifier   *verifier
	authorizer *auth.Authorizer
	exempting  *auth.Authorizer // for tokens to whose creators no ACL applies
	quotas     *quota.Limiter
	identity   *nodeIdentity // nil if no listener is secured
	store      atomic.Pointer[policy.Store]

	tokenObservers hooks.List[func(name, reason string)]
}

// New validates the settings and reads the files that they name. Until [Service.Start] only HTTP gates may be used, and they
// admit nobody who needs rights.
func New(o Options) (s *Service, err error) {
	if err := o.Validate(o.Listeners); err != nil {
		return nil, err
	}
	s = &Service{options: o}
	s.mapping, _ = certs.ParseMapping(o.PrincipalMapping) // validated
	s.verifier = newVerifier(func() auth.Credentials { return s.Policy().Credentials() })
	s.quotas = quota.NewLimiter(func() quota.Table { return s.Policy().Quotas() }, o.Events.Throttled)
	s.authorizer = &auth.Authorizer{
		ACLs:             func() *auth.Index { return s.Policy().ACLs() },
		IsSuper:          s.IsSuperUser,
		AllowUnprotected: o.AllowUnprotected,
		Denied:           o.Events.Denied,
	}
	s.exempting = &auth.Authorizer{ACLs: s.authorizer.ACLs, IsSuper: func(string) bool { return true }, Denied: o.Events.Denied}
	if o.TLSCert != "" {
		if s.certs, err = certs.NewReloader(o.Files(), o.Log); err != nil {
			return nil, err
		}
		if expiry := s.CertificateExpiry(); time.Now().After(expiry) {
			o.Log.Error("the TLS certificate has expired; clients refuse it until it is replaced", "file", o.TLSCert, "expired", expiry)
		}
	}
	if o.OAuth.JWKSURL != "" {
		if s.verifier.oauth, err = oauth.New(o.OAuth, o.Log); err != nil {
			return nil, err
		}
	}
	if s.EnforcesACLs() || slices.ContainsFunc(o.Listeners, func(p auth.Protocol) bool { return p != auth.Plaintext }) {
		s.identity, err = newNodeIdentity(o.NodeID)
	}
	return s, err
}

// Start loads the policy, creates the bootstrap user and publishes the node's key. The node must have joined its cluster. From
// then on the caller refreshes [Service.Policy] after each change of the metadata log.
func (s *Service) Start(ctx context.Context, metadata policy.Log) error {
	log := s.options.Log
	store, err := policy.Open(metadata, log)
	if err != nil {
		return err
	}
	s.store.Store(store)
	if err := s.bootstrap(ctx); err != nil {
		return fmt.Errorf("creating the bootstrap user: %w", err)
	}
	switch acls := len(store.ACLs().ACLs()); {
	case acls > 0 && !s.EnforcesACLs():
		log.Warn("ACLs are stored, but no listener enforces them", "acls", acls)
	case s.EnforcesACLs() && len(store.SuperUsers())+len(s.options.SuperUsers) == 0:
		log.Warn("there is no super user: set TIDEMARK_BOOTSTRAP_USER=NAME:PASSWORD or super.users")
	}
	return s.publishKey(ctx)
}

func (s *Service) bootstrap(ctx context.Context) error {
	name, password, ok := strings.Cut(s.options.BootstrapUser, ":")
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

// Policy returns the users, ACLs and quotas. It is nil before [Service.Start].
func (s *Service) Policy() *policy.Store { return s.store.Load() }

// IsSuperUser reports whether a principal is exempt from ACLs.
func (s *Service) IsSuperUser(principal string) bool {
	return s.Policy().SuperUsers()[principal] || slices.Contains(s.options.SuperUsers, principal)
}

// Quotas returns the limiter that all listeners charge.
func (s *Service) Quotas() *quota.Limiter { return s.quotas }

// EnforcesACLs reports whether any listener does.
func (s *Service) EnforcesACLs() bool {
	return slices.ContainsFunc(s.options.Listeners, s.options.enforces)
}

// CertificateExpiry returns when the certificate in use expires, or the zero time without TLS.
func (s *Service) CertificateExpiry() time.Time {
	if s.certs == nil {
		return time.Time{}
	}
	return s.certs.Bundle().Certificate.Leaf.NotAfter
}

// Originals is the list to which a part adds itself if it copies the data of one resource to another.
func (s *Service) Originals() *auth.Originals { return &s.authorizer.Originals }
