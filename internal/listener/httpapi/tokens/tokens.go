// Package tokens creates, lists and revokes API tokens. Package security accepts them at the listeners.
//
// A webhook's signing secret is encrypted with its token, of which only a hash is stored, so the metadata alone reveals neither.
// Each node merges the last use and the refusals of tokens into the metadata once a minute.
package tokens

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/auditlog"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/listener/httpapi/webhook"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/policy"
	"github.com/tidemark-io/tidemark/internal/service/security/sealing"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	maxNames      = 100
	maxPerCreator = 1000
	maxLifetime   = 100 * 365 * 24 * time.Hour
)

// namePattern matches the names of tokens, which follow the same rule as the names of topics.
var namePattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[A-Za-z0-9._-]{1,249}$`) })

// Service is safe for concurrent use. The caller's session comes from the context, and tableservice.KindOf classifies errors.
type Service struct {
	Security *security.Service
	// Propagate waits until the other nodes have applied the metadata that this one has.
	Propagate func(context.Context)
	Log       *slog.Logger
	Usage     *Tracker
	// CountsRepeats reports whether a table of a topic would count a record twice that is sent again.
	CountsRepeats func(topic string) bool
}

func invalid(format string, args ...any) error {
	return tableservice.Errorf(tableservice.Invalid, format, args...)
}

// Create stores a token whose rights the caller has, and returns it with its secret.
func (s *Service) Create(ctx context.Context, body protocol.CreateToken) (protocol.Token, error) {
	session := auth.FromContext(ctx)
	if session.TokenScope() != nil {
		return protocol.Token{}, tableservice.Errorf(tableservice.Denied, "a token cannot create tokens")
	}
	t, err := newToken(body, s.Security.Now())
	if err != nil {
		return protocol.Token{}, err
	}
	if err := cmp.Or(authorize(ctx, auth.Write, t.Write), authorize(ctx, auth.Read, t.Read)); err != nil {
		return protocol.Token{}, err
	}
	store := s.Security.Policy()
	t.Creator = principalOf(session)
	t.Restricted = session != nil && session.Authorizer != nil
	if t.Creator != auth.Anonymous {
		t.Account = store.AccountOf(session.UserName())
	}
	if err := session.CheckRevoked(); err != nil { // without its account, the token would outlive the user
		return protocol.Token{}, tableservice.Errorf(tableservice.Unauthenticated, "%v", err)
	}
	if s.countOf(t.Creator) >= maxPerCreator {
		return protocol.Token{}, invalid("%s has %d tokens, which is the limit; revoke some", t.Creator, maxPerCreator)
	}
	secret := security.APITokenPrefix + rand.Text()
	hash := sha256.Sum256([]byte(secret))
	t.Hash = hash[:]
	if t.Webhook != "" {
		plain, _ := json.Marshal(body.SigningSecrets) // strings
		if t.Sealed, err = sealing.Seal(secret, plain, []byte(t.Name)); err != nil {
			return protocol.Token{}, err
		}
	}
	err = store.CreateToken(ctx, t)
	if errors.Is(err, policy.ErrTokenExists) {
		return protocol.Token{}, tableservice.Errorf(tableservice.Exists, "token %q already exists", t.Name)
	}
	if err != nil {
		return protocol.Token{}, err
	}
	auditlog.Write(s.Log, "token created", "name", t.Name, "write", t.Write, "read", t.Read, "by", t.Creator)
	s.Propagate(ctx)
	created := s.describe(&t)
	created.Secret = secret
	return created, nil
}

// newToken checks a request by itself. The result uses the same names as ACLs.
func newToken(body protocol.CreateToken, now time.Time) (policy.Token, error) {
	t := policy.Token{Name: body.Name, Write: body.Write, Webhook: body.Webhook, CreatedMs: now.UnixMilli()}
	switch {
	case !namePattern().MatchString(body.Name):
		return t, invalid("a token's name has 1 to 249 ASCII letters, digits, dots, _ and -, unlike %.200q", body.Name)
	case (len(body.Write) == 0) == (len(body.Read) == 0):
		return t, invalid("a token either writes topics or reads tables; name one of the two")
	case len(body.Write)+len(body.Read) > maxNames:
		return t, invalid("a token names at most %d topics or tables", maxNames)
	case body.LifetimeMs < 0 || body.LifetimeMs > maxLifetime.Milliseconds():
		return t, invalid("a token's lifetime is positive, and at most 100 years")
	case body.Webhook == "" && len(body.SigningSecrets) > 0:
		return t, invalid("only the token of a webhook has signing secrets")
	case body.Webhook != "" && len(body.Write) != 1:
		return t, invalid("the token of a webhook writes exactly one topic")
	}
	if body.Webhook != "" {
		if err := webhook.CheckSecrets(body.Webhook, body.SigningSecrets); err != nil {
			return t, invalid("%v", err)
		}
	}
	if body.LifetimeMs > 0 {
		t.ExpiresMs = t.CreatedMs + body.LifetimeMs
	}
	for _, topic := range body.Write {
		if !namePattern().MatchString(topic) {
			return t, invalid("%.200q is not the name of a topic", topic)
		}
	}
	for _, table := range body.Read {
		if tablecatalog.IsTopic(table) {
			return t, invalid("a token reads tables, and %.200q is a topic", table)
		}
		if err := tablecatalog.CheckName(table); err != nil {
			return t, err
		}
		t.Read = append(t.Read, protocol.FullName(table))
	}
	return t, nil
}

func authorize(ctx context.Context, op auth.Operation, names []string) error {
	for _, name := range names {
		if err := auth.Authorize(ctx, op, auth.Topic(name)); err != nil {
			return err
		}
	}
	return nil
}

func principalOf(session *auth.Session) string {
	if session == nil {
		return auth.Anonymous
	}
	return session.Principal
}

func (s *Service) countOf(creator string) (count int) {
	for _, t := range s.Security.Policy().Tokens() {
		if t.Creator == creator {
			count++
		}
	}
	return count
}

func (s *Service) describe(t *policy.Token) protocol.Token {
	described := protocol.Token{
		Name: t.Name, Write: t.Write, Read: t.Read, Webhook: t.Webhook,
		Creator: t.Creator, CreatedMs: t.CreatedMs, ExpiresMs: t.ExpiresMs,
	}
	if err := s.Security.CheckToken(t); err != nil {
		described.Invalid = err.Error()
	}
	if t.Webhook != "" && s.CountsRepeats(t.Write[0]) {
		described.Warning = "a delivery that is repeated after 15 minutes counts twice; the topic's ingestion needs --include key --primary-key _key --merge first"
	}
	used := s.Usage.of(t, s.Usage.meta.View())
	described.LastUsedMs = used.LastUsedMs
	described.Refusals = used.Refusals
	return described
}

// visible returns the caller's own tokens, or all if the caller may alter the cluster. A token sees none.
func (s *Service) visible(ctx context.Context) (tokens []*policy.Token) {
	session := auth.FromContext(ctx)
	if session.TokenScope() != nil {
		return nil
	}
	seesAll := session.Allowed(auth.Alter, auth.Cluster())
	for _, t := range s.Security.Policy().Tokens() {
		if seesAll || (t.Creator == session.Principal && t.Restricted) {
			tokens = append(tokens, t)
		}
	}
	return tokens
}

// List describes the tokens that the caller may revoke, ordered by name.
func (s *Service) List(ctx context.Context, _ struct{}) (flightrpc.Tokens, error) {
	all := []protocol.Token{}
	for _, t := range s.visible(ctx) {
		all = append(all, s.describe(t))
	}
	slices.SortFunc(all, func(a, b protocol.Token) int { return strings.Compare(a.Name, b.Name) })
	return flightrpc.Tokens{Tokens: all}, nil
}

// Revoke deletes a token. One that the caller may not list is not found.
func (s *Service) Revoke(ctx context.Context, body protocol.Named) (struct{}, error) {
	tokens := s.visible(ctx)
	at := slices.IndexFunc(tokens, func(t *policy.Token) bool { return t.Name == body.Name })
	if at < 0 {
		return struct{}{}, tableservice.Errorf(tableservice.NotFound, "token %.200q does not exist", body.Name)
	}
	auditlog.Write(s.Log, "token revoked", "name", body.Name, "by", principalOf(auth.FromContext(ctx)))
	if err := s.Security.Policy().DeleteToken(ctx, tokens[at]); err != nil {
		return struct{}{}, err
	}
	s.Propagate(ctx)
	return struct{}{}, nil
}
