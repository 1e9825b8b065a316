package policy

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// TokenHash is the SHA-256 of a token's secret. The secret is random, so it needs neither a salt nor a slow hash.
type TokenHash = [sha256.Size]byte

// Token is a stored API token.
type Token struct {
	Name string `json:"name"`
	Hash []byte `json:"hash"`
	// Creator is a principal. Account is set if the cluster had a password for it, to the id of that user.
	Creator string  `json:"creator"`
	Account *string `json:"account,omitempty"`
	// Restricted means that ACLs applied to the session that created it.
	Restricted bool `json:"restricted,omitempty"`
	// One of Write and Read is set.
	Write     []string `json:"write,omitempty"`
	Read      []string `json:"read,omitempty"`
	CreatedMs int64    `json:"created_ms"`
	ExpiresMs int64    `json:"expires_ms,omitempty"`
	// Webhook names a kind of sender. Sealed then has the sender's secrets, encrypted with the token's.
	Webhook string `json:"webhook,omitempty"`
	Sealed  []byte `json:"sealed,omitempty"`
}

func (t Token) key() string { return hashedKey(tokenPrefix, t.Name) }

func (t Token) validate() error {
	if len(t.Hash) != sha256.Size {
		return errors.New("the hash of a token is not a SHA-256")
	}
	return nil
}

// ErrTokenExists says that the name of a new token is taken.
var ErrTokenExists = errors.New("a token of this name exists")

// Tokens returns every API token, also those that have expired.
func (s *Store) Tokens() map[TokenHash]*Token { return s.tokens.get() }

// AccountOf returns the id of a stored user, or nil if there is none. A later user of the same name has another id.
func (s *Store) AccountOf(user string) *string {
	if a := (*s.accounts.Load())[user]; a != nil {
		return new(a.id)
	}
	return nil
}

// CreateToken stores a token. When it returns nil, the token is durable and in force on this node.
func (s *Store) CreateToken(ctx context.Context, t Token) error {
	value, err := json.Marshal(envelope[Token]{formatVersion, t})
	if err := errors.Join(err, t.validate()); err != nil {
		return err
	}
	results, err := s.meta.Propose(ctx, meta.CasKv{Key: t.key(), Value: value})
	if err != nil {
		return err
	}
	if err := results[0].Err(); err != nil {
		return err
	}
	if !results[0].Swapped {
		return ErrTokenExists
	}
	return s.Refresh()
}

// DeleteToken removes a token, but not a later one of its name. When it returns nil, that is durable and in force on this node.
func (s *Store) DeleteToken(ctx context.Context, t *Token) error {
	kv, found := s.meta.View().Get(t.key())
	if !found {
		return s.Refresh()
	}
	stored, err := decode[Token](kv.Value)
	if err != nil || TokenHash(stored.Hash) != TokenHash(t.Hash) {
		return errors.Join(err, s.Refresh())
	}
	return s.commit(ctx, batch{commands: []meta.Command{meta.DeleteKvIfMatches{Key: t.key(), Value: kv.Value}}})
}
