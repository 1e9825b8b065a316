package security

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/policy"
	"github.com/tidemark-io/tidemark/internal/service/security/sealing"
)

// APITokenPrefix begins the secret of every API token.
const APITokenPrefix = "tmk_"

// apiTokenLength is the length of the prefix plus that of a rand.Text.
const apiTokenLength = len(APITokenPrefix) + 26

var (
	errTokenUnknown = errors.New("the token is not valid, or was revoked")
	errTokenExpired = errors.New("the token has expired")
	errTokenOrphan  = errors.New("the user who created the token was deleted")
	errTokenWrites  = errors.New("a token that writes topics is only for HTTP")
)

// IsAPIToken reports whether a password or a bearer token has the form of an API token.
func IsAPIToken(text string) bool {
	return len(text) == apiTokenLength && strings.HasPrefix(text, APITokenPrefix)
}

// apiTokenIn returns the API token in an Authorization header, or "". With Basic it is the password.
func apiTokenIn(authorization string) string {
	scheme, value, _ := strings.Cut(authorization, " ")
	value = strings.TrimSpace(value)
	if strings.EqualFold(scheme, "Bearer") && strings.HasPrefix(value, APITokenPrefix) {
		return value // one that was cut short must fail, also where no login is needed
	}
	if strings.EqualFold(scheme, "Basic") {
		pair, _ := base64.RawStdEncoding.DecodeString(strings.TrimRight(value, "=")) // what is malformed has no token
		if _, password, _ := strings.Cut(string(pair), ":"); IsAPIToken(password) {
			return password
		}
	}
	return ""
}

// apiToken returns the session of an API token.
func (g *Gate) apiToken(ctx context.Context, host netip.Addr, secret string) (*auth.Session, error) {
	session, err := g.service.tokenSession(secret, host)
	if err == nil && g.kind != HTTP && session.Scope.Operation == auth.Write {
		err = errTokenWrites
	}
	switch {
	case err == nil:
		g.service.noteToken(session.Scope.Token, "")
	case session != nil && g.kind != HTTP: // its routes call NoteRefusal
		g.service.noteToken(session.Scope.Token, err.Error())
	}
	if err != nil {
		l := &login{gate: g, host: host}
		return nil, g.failed("token", "", host, l.delayRefusal(ctx, err))
	}
	g.handshakes.loggedIn(host)
	return session, nil
}

// ObserveTokens adds a function that is told whenever a listener accepts a stored token, and then with an empty reason, or refuses a
// request with one. It must not block.
func (s *Service) ObserveTokens(observe func(name, reason string)) { s.tokenObservers.Add(observe) }

func (s *Service) noteToken(name, reason string) {
	for _, observe := range s.tokenObservers.All() {
		observe(name, reason)
	}
}

// NoteRefusal tells the observer of tokens why a request was refused, if it has a stored token. It need not have been authenticated.
func (s *Service) NoteRefusal(r *http.Request, reason string) {
	secret := cmp.Or(r.URL.Query().Get("token"), apiTokenIn(r.Header.Get("Authorization")))
	if secret == "" {
		return
	}
	if t := s.Policy().Tokens()[sha256.Sum256([]byte(secret))]; t != nil {
		s.noteToken(t.Name, reason)
	}
}

func (s *Service) tokenSession(secret string, host netip.Addr) (*auth.Session, error) {
	hash := sha256.Sum256([]byte(secret))
	t := s.Policy().Tokens()[hash]
	if t == nil {
		return nil, errTokenUnknown
	}
	scope := &auth.Scope{Token: t.Name, Operation: auth.Read, Names: t.Read, Sender: t.Webhook}
	if len(t.Write) > 0 {
		scope.Operation = auth.Write
		scope.Names = t.Write
	}
	if t.Webhook != "" {
		plain, _ := sealing.Open([]string{secret}, t.Sealed, []byte(t.Name))
		if err := json.Unmarshal(plain, &scope.Secrets); err != nil {
			return nil, errors.New("the secrets of the webhook are corrupt; create the token again")
		}
	}
	session := &auth.Session{Principal: t.Creator, Host: host, Scope: scope, Authorizer: s.authorizer}
	if !s.restricts(t) {
		session.Authorizer = s.exempting
	}
	if t.ExpiresMs != 0 {
		session.Expires = time.UnixMilli(t.ExpiresMs)
	}
	session.Revoked = func() error {
		if s.Policy().Tokens()[hash] == nil {
			return errTokenUnknown
		}
		return s.CheckToken(t)
	}
	return session, s.CheckToken(t)
}

// Now returns the time by which API tokens expire.
func (s *Service) Now() time.Time {
	if s.options.Now == nil {
		return time.Now()
	}
	return s.options.Now()
}

// CheckToken says why a stored token no longer works, or returns nil.
func (s *Service) CheckToken(t *policy.Token) error {
	if t.ExpiresMs != 0 && s.Now().UnixMilli() >= t.ExpiresMs {
		return errTokenExpired
	}
	if t.Account == nil {
		return nil
	}
	_, user, _ := strings.Cut(t.Creator, ":")
	if account := s.Policy().AccountOf(user); account == nil || *account != *t.Account {
		return errTokenOrphan
	}
	return nil
}

// restricts reports whether ACLs apply to the creator of a token now. A token that was made without a login, on a listener that
// admits everyone to everything, is exempt for as long as the node has such a listener.
func (s *Service) restricts(t *policy.Token) bool {
	isOpen := func(p auth.Protocol) bool { return !s.config.enforces(p) }
	if t.Creator == auth.Anonymous && !t.Restricted {
		return !slices.ContainsFunc(s.listeners, isOpen)
	}
	return s.EnforcesACLs()
}
