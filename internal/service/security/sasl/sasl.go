// Package sasl is the server side of the SASL mechanisms PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER.
// Its errors never quote what a client sent, which may be a secret.
package sasl

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// The names of the mechanisms.
const (
	Plain       = "PLAIN"
	SCRAMSHA256 = "SCRAM-SHA-256"
	SCRAMSHA512 = "SCRAM-SHA-512"
	OAuthBearer = "OAUTHBEARER"
)

// Mechanisms lists every mechanism.
func Mechanisms() []string { return []string{SCRAMSHA512, SCRAMSHA256, Plain, OAuthBearer} }

// Verifier checks credentials.
type Verifier interface {
	// Credential returns a stored credential. For an unknown user it returns a stable decoy that no password matches.
	Credential(auth.CredentialID) auth.Credential
	// Attempt runs a check of a user's secret when the limit on failed logins allows it, and returns its error or one that matches
	// auth.ErrUnavailable.
	Attempt(ctx context.Context, user string, check func(context.Context) error) error
	// VerifyPassword returns [ErrInvalidCredentials] unless the password is the user's.
	VerifyPassword(ctx context.Context, user, password string) error
	// VerifyToken returns the user and the expiry of an OAuth access token.
	VerifyToken(ctx context.Context, token string) (user string, expires time.Time, err error)
}

// Result is the outcome of one step of an exchange.
type Result struct {
	Reply   []byte    // for the client
	Done    bool      // the client is authenticated
	User    string    // whom the client claims to be, also with an error; proven only if Done
	Expires time.Time // of a token

	// Rejected says why the next step will fail. Some clients hang up before it.
	Rejected error
}

// Exchange is one authentication. It must not be used after it is done or has failed.
type Exchange interface {
	// Step takes the client's next message and does not retain it.
	Step(ctx context.Context, message []byte) (Result, error)
}

// ErrInvalidCredentials does not say whether the user or the password is wrong.
var ErrInvalidCredentials = errors.New("invalid user name or password")

var (
	errMalformed     = errors.New("malformed SASL message")
	errImpersonation = errors.New("the authorization id differs from the user name")
)

// New starts an exchange. It returns nil for an unknown mechanism.
func New(mechanism string, v Verifier) Exchange {
	switch mechanism {
	case Plain:
		return plain{v}
	case SCRAMSHA256:
		return newSCRAM(auth.SHA256, v)
	case SCRAMSHA512:
		return newSCRAM(auth.SHA512, v)
	case OAuthBearer:
		return &bearer{verifier: v}
	}
	return nil
}
