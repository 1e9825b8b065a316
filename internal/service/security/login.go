package security

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// login checks the credentials of one client, at the rate that its host is allowed. It implements sasl.Verifier.
type login struct {
	gate *Gate
	host netip.Addr

	// deleted watches the stored user whose credentials are checked. It is set before they are read, so that the old password
	// cannot open a session of a new user of the same name.
	deleted func() bool
	// withdrawn watches the key that signed an accepted OAuth token.
	withdrawn func() bool
}

var (
	errUserDeleted  = errors.New("the user was deleted")
	errKeyWithdrawn = errors.New("the issuer has withdrawn the key of the token")
)

// Credential implements sasl.Verifier.
func (l *login) Credential(id auth.CredentialID) auth.Credential {
	l.deleted = l.gate.service.Policy().WatchUser(id.User)
	return l.gate.service.verifier.Credential(id)
}

// Attempt implements sasl.Verifier.
func (l *login) Attempt(ctx context.Context, user string, check func(context.Context) error) error {
	return l.gate.guesses.attempt(ctx, l.host, user, check)
}

// VerifyPassword implements sasl.Verifier.
func (l *login) VerifyPassword(ctx context.Context, user, password string) error {
	v := l.gate.service.verifier
	l.deleted = l.gate.service.Policy().WatchUser(user)
	if v.verifiedBefore(user, password) && l.gate.guesses.idle(l.host, user) {
		return nil
	}
	return l.Attempt(ctx, user, func(ctx context.Context) error { return v.VerifyPassword(ctx, user, password) })
}

// VerifyToken implements sasl.Verifier.
func (l *login) VerifyToken(ctx context.Context, token string) (user string, expires time.Time, err error) {
	grant, err := l.gate.service.verifier.VerifyToken(ctx, token)
	l.withdrawn = grant.Withdrawn
	return grant.User, grant.Expires, l.delayRefusal(ctx, err)
}

func (l *login) verifySessionToken(ctx context.Context, token string) (user string, expires time.Time, err error) {
	claims, err := l.gate.service.parseSessionToken(token)
	if err == nil {
		l.deleted = l.gate.service.Policy().WatchUser(claims.User)
		err = l.gate.service.checkSessionToken(claims)
	}
	return claims.User, time.Unix(claims.Expiry, 0), l.delayRefusal(ctx, err)
}

// delayRefusal returns err at the rate of failed logins. A valid token never waits, because a signature cannot be guessed.
func (l *login) delayRefusal(ctx context.Context, err error) error {
	if err != nil && !errors.Is(err, auth.ErrUnavailable) {
		_ = l.Attempt(ctx, "", func(context.Context) error { return err }) // the token is refused in any case
	}
	return err
}

// session returns the session of a user whose credentials were accepted.
func (l *login) session(user string, expires time.Time) *auth.Session {
	s := l.gate.session(user, l.host, expires)
	s.Revoked = l.revoked
	return s
}

func (l *login) revoked() error {
	switch {
	case l.deleted != nil && l.deleted():
		return errUserDeleted
	case l.withdrawn != nil && l.withdrawn():
		return errKeyWithdrawn
	}
	return nil
}
