// Package securitytest runs a security service on a metadata log in memory.
package securitytest

import (
	"encoding/base64"
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
	"github.com/tidemark-io/tidemark/internal/service/security/sasl"
)

// Password is the password of every user of a [Fixture].
const Password = "pässword,with=signs:too"

// Basic returns an Authorization header.
func Basic(user, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

// Config returns settings with every way of logging in, and the super user "admin". A certificate's user is its common name.
func Config(ca *authtest.CA, issuer *authtest.Issuer) security.Config {
	server := ca.Issue("server", authtest.Year)
	return security.Config{
		TLSCert: server.File, TLSKey: server.File, TLSClientCA: ca.File, PrincipalMapping: "RULE:^CN=(.*)$/$1/",
		Mechanisms: sasl.Mechanisms(), OAuth: issuer.Config, BootstrapUser: "admin:" + Password,
	}
}

// Fixture is the started service of node 1, with [Config] and the user "alice", who has no rights.
type Fixture struct {
	*security.Service
	CA     *authtest.CA
	Issuer *authtest.Issuer
	Meta   *meta.Log
	config security.Config

	t        testing.TB
	events   security.Events
	mu       sync.Mutex
	failures error
}

// New returns a fixture that lasts until the test ends.
func New(t testing.TB, adjust ...func(*security.Config)) *Fixture {
	backend, err := metatest.NewMemory("securitytest").Open()
	require.NoError(t, err)
	f := &Fixture{t: t, CA: authtest.NewCA(t.TempDir()), Issuer: authtest.NewIssuer(t.TempDir())}
	f.Meta, err = meta.Open(t.Context(), backend, meta.Options{Node: 1})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, errors.Join(f.Meta.Close(), backend.Close())) })
	f.config = Config(f.CA, f.Issuer)
	f.events = security.Events{
		Denied:    func(*auth.Session, *auth.DeniedError) {},
		Throttled: func(quota.Kind, time.Duration) {},
		LoginFailed: func(_ security.Kind, _, _ string, _ netip.Addr, err error) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.failures = errors.Join(f.failures, err)
		},
	}
	for _, change := range adjust {
		change(&f.config)
	}
	f.Service = f.StartNode(1)
	f.SetPassword("alice", Password)
	return f
}

// StartNode starts a further service on the same metadata. Services see each other's changes after a refresh of their policy.
func (f *Fixture) StartNode(id int32) *security.Service {
	log := slog.New(slog.DiscardHandler)
	transport, err := security.NewTransport(f.config, []auth.Protocol{auth.Plaintext, auth.SSL, auth.SASLPlaintext, auth.SASLSSL}, log)
	require.NoError(f.t, err)
	s, err := security.New(security.Options{Transport: transport, Meta: f.Meta, NodeID: id, Log: log, Events: f.events})
	require.NoError(f.t, err)
	require.NoError(f.t, s.Register(f.t.Context()))
	return s
}

// Failures joins the errors of all failed logins.
func (f *Fixture) Failures() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.failures
}

// Apply stores a change.
func (f *Fixture) Apply(c auth.Change) {
	require.NoError(f.t, f.Policy().Apply(f.t.Context(), "test", c))
}

// SetPassword creates a user or changes one.
func (f *Fixture) SetPassword(user, password string) {
	for _, m := range auth.SCRAMs() {
		c, err := auth.NewCredential(auth.CredentialID{User: user, Mechanism: m}, password)
		require.NoError(f.t, err)
		f.Apply(auth.Change{SetCredentials: []auth.Credential{c}})
	}
}

// DeleteUser deletes every credential of a user.
func (f *Fixture) DeleteUser(user string) {
	f.Apply(auth.Change{DeleteCredentials: []auth.CredentialID{{User: user, Mechanism: auth.SHA256}, {User: user, Mechanism: auth.SHA512}}})
}

// Allow gives alice a right, until revoke is called.
func (f *Fixture) Allow(op auth.Operation, r auth.Resource) (revoke func()) {
	acls := []auth.ACL{{Type: r.Type, Name: r.Name, Pattern: auth.Literal, Principal: "User:alice", Host: auth.Wildcard, Operation: op, Permission: auth.Allow}}
	f.Apply(auth.Change{CreateACLs: acls})
	return func() { f.Apply(auth.Change{DeleteACLs: acls}) }
}

// Limit sets a quota of alice.
func (f *Fixture) Limit(kind quota.Kind, limit float64) {
	f.Apply(auth.Change{Quotas: []quota.Change{{Entity: quota.Entity{User: quota.Name{Value: "alice"}}, Kind: kind, Limit: limit}}})
}
