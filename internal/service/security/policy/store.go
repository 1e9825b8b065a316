// Package policy keeps users, ACLs, quotas and the public keys of nodes in the metadata log, and serves them from memory.
package policy

import (
	"context"
	"crypto/ed25519"
	"errors"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/base/auditlog"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

// Log is the part of [meta.Log] that a [Store] uses.
type Log interface {
	View() *meta.State
	Propose(context.Context, ...meta.Command) ([]meta.Result, error)
}

// Store is safe for concurrent use. Its getters do not block and return values that must not be modified.
type Store struct {
	meta Log
	log  *slog.Logger

	refreshing  sync.Mutex
	acls        section[aclRecord, *auth.Index]
	credentials section[credentialRecord, auth.Credentials]
	userIDs     section[userRecord, map[string]string]
	supers      section[superRecord, map[string]bool]
	quotas      section[quotaRecord, quota.Table]
	nodes       section[nodeRecord, map[int32][]ed25519.PublicKey]
	tokens      section[Token, map[TokenHash]*Token]

	accounts atomic.Pointer[map[string]*account] // by user name
}

// Open reads the policy. Changes made through the store are logged to log.
func Open(metadata Log, log *slog.Logger) (*Store, error) {
	s := &Store{meta: metadata, log: log}
	if err := s.Refresh(); err != nil {
		return nil, err
	}
	return s, nil
}

// ACLs returns every ACL.
func (s *Store) ACLs() *auth.Index { return s.acls.get() }

// Credentials returns the credentials of every user.
func (s *Store) Credentials() auth.Credentials { return s.credentials.get() }

// SuperUsers returns the set of stored super users, by principal.
func (s *Store) SuperUsers() map[string]bool { return s.supers.get() }

// Quotas returns every quota.
func (s *Store) Quotas() quota.Table { return s.quotas.get() }

// NodeKeys returns the public keys of a node's latest runs, newest first.
func (s *Store) NodeKeys(node int32) []ed25519.PublicKey { return s.nodes.get()[node] }

// Refresh applies what has changed in the metadata log. After an error the policy is out of date and the node must stop: a
// record that cannot be read may be a Deny.
func (s *Store) Refresh() error {
	s.refreshing.Lock()
	defer s.refreshing.Unlock()
	view := s.meta.View()
	credentials, ids := s.credentials.value.Load(), s.userIDs.value.Load()
	err := errors.Join(
		s.acls.refresh(view, aclPrefix, indexACLs),
		s.quotas.refresh(view, quotaPrefix, tabulateQuotas),
		s.credentials.refresh(view, credentialPrefix, mapOf[auth.Credentials](func(r credentialRecord) (auth.CredentialID, auth.Credential) {
			c := r.credential()
			return c.CredentialID, c
		})),
		s.userIDs.refresh(view, userPrefix, mapOf[map[string]string](func(r userRecord) (string, string) { return r.User, r.ID })),
		s.supers.refresh(view, superPrefix, mapOf[map[string]bool](func(r superRecord) (string, bool) { return auth.User(r.User), true })),
		s.tokens.refresh(view, tokenPrefix, mapOf[map[TokenHash]*Token](func(t Token) (TokenHash, *Token) { return TokenHash(t.Hash), &t })),
		s.nodes.refresh(view, nodePrefix, mapOf[map[int32][]ed25519.PublicKey](func(r nodeRecord) (int32, []ed25519.PublicKey) {
			return r.Node, r.Keys
		})),
	)
	if err == nil && (credentials != s.credentials.value.Load() || ids != s.userIDs.value.Load()) {
		s.refreshAccounts()
	}
	return err
}

func mapOf[M ~map[K]V, R any, K comparable, V any](entry func(R) (K, V)) func([]R) M {
	return func(records []R) M {
		m := make(M, len(records))
		for _, r := range records {
			k, v := entry(r)
			m[k] = v
		}
		return m
	}
}

func indexACLs(records []aclRecord) *auth.Index {
	acls := make([]auth.ACL, len(records))
	for i, r := range records {
		acls[i] = auth.ACL(r)
	}
	return auth.NewIndex(acls)
}

func tabulateQuotas(records []quotaRecord) quota.Table {
	table := quota.Table{}
	for _, r := range records {
		kind, _ := quota.ParseKind(r.Key) // validated when decoded
		limits := table[r.Entity]
		limits[kind] = r.Limit
		table[r.Entity] = limits
	}
	return table
}

// add orders commands so that a change that is cut short grants no more than the state before or after it.
func (b *batch) add(c auth.Change) {
	each := func(acls []auth.ACL, p auth.Permission, do func(record)) {
		for _, a := range acls {
			if (a.Permission == auth.Allow) == (p == auth.Allow) {
				do(aclRecord(a))
			}
		}
	}
	each(c.CreateACLs, auth.Deny, b.put)
	each(c.DeleteACLs, auth.Allow, b.remove)
	each(c.CreateACLs, auth.Allow, b.put)
	each(c.DeleteACLs, auth.Deny, b.remove)
	for _, id := range c.DeleteCredentials {
		b.remove(credentialRecord{User: id.User, Mechanism: id.Mechanism})
	}
	for _, v := range c.SetCredentials {
		b.put(credentialRecord{v.User, v.Mechanism, v.Iterations, v.Salt, v.StoredKey, v.ServerKey})
	}
	for _, user := range c.SuperUsers {
		b.put(superRecord{user})
	}
	for _, q := range c.Quotas {
		if r := (quotaRecord{q.Entity, q.Kind.String(), q.Limit}); q.Limit == 0 {
			b.remove(r)
		} else {
			b.put(r)
		}
	}
}

// Apply stores a change made by a principal. When it returns nil, the change is durable and in force on this node. After an
// error a part of it may be.
func (s *Store) Apply(ctx context.Context, by string, c auth.Change) error {
	var b batch
	for _, user := range s.deletedUsers(c) {
		b.remove(superRecord{user}) // a later user of that name starts without rights
		b.remove(userRecord{User: user})
	}
	for _, user := range s.createdUsers(c) {
		b.put(user)
	}
	b.add(c)
	err := s.commit(ctx, b)
	log := s.log.With("by", by)
	if err != nil {
		log = log.With("outcome", "unknown", "error", err)
	}
	audit(log, c)
	return err
}

// deletedUsers returns the users that a change leaves without credentials.
func (s *Store) deletedUsers(c auth.Change) (users []string) {
	if len(c.DeleteCredentials) == 0 {
		return nil
	}
	after := maps.Clone(s.Credentials())
	for _, v := range c.SetCredentials {
		after[v.CredentialID] = v
	}
	for _, id := range c.DeleteCredentials {
		delete(after, id)
		if !after.HasUser(id.User) {
			users = append(users, id.User)
		}
	}
	return users
}

// SetNodeKeys durably replaces the public keys of a node.
func (s *Store) SetNodeKeys(ctx context.Context, node int32, keys []ed25519.PublicKey) error {
	var b batch
	b.put(nodeRecord{node, keys})
	return s.commit(ctx, b)
}

func (s *Store) commit(ctx context.Context, b batch) error {
	if b.err != nil || len(b.commands) == 0 {
		return b.err
	}
	results, err := s.meta.Propose(ctx, b.commands...)
	for _, r := range results {
		if err == nil {
			err = r.Err()
		}
	}
	return errors.Join(err, s.Refresh())
}

func audit(log *slog.Logger, c auth.Change) {
	for _, a := range c.CreateACLs {
		auditlog.Write(log, "ACL created", "acl", a.String())
	}
	for _, a := range c.DeleteACLs {
		auditlog.Write(log, "ACL deleted", "acl", a.String())
	}
	for _, v := range c.SetCredentials {
		auditlog.Write(log, "credential set", "user", v.User, "mechanism", v.Mechanism.String())
	}
	for _, id := range c.DeleteCredentials {
		auditlog.Write(log, "credential deleted", "user", id.User, "mechanism", id.Mechanism.String())
	}
	for _, user := range c.SuperUsers {
		auditlog.Write(log, "super user added", "user", user)
	}
	for _, q := range c.Quotas {
		auditlog.Write(log, "quota changed", "entity", q.Entity.String(), "quota", q.Kind.String(), "limit", q.Limit)
	}
}
