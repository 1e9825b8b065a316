package security

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"runtime"
	"sync"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/oauth"
	"github.com/tidemark-io/tidemark/internal/service/security/sasl"
)

// verifier checks passwords and tokens. Unknown users take the same path as known ones.
type verifier struct {
	credentials func() auth.Credentials
	oauth       *oauth.Validator // may be nil
	secret      []byte           // of this process
	hashing     chan struct{}    // leaves half of the cores to clients that have logged in

	// verified maps a user to a MAC of the last correct password and the credentials that it matched. HTTP and Flight clients
	// may send the password with every request.
	verified sync.Map
}

func newVerifier(credentials func() auth.Credentials, tokens *oauth.Validator) *verifier {
	hashing := make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))
	return &verifier{credentials: credentials, oauth: tokens, secret: []byte(rand.Text()), hashing: hashing}
}

func (v *verifier) mac(text string) []byte {
	mac := hmac.New(sha256.New, v.secret)
	mac.Write([]byte(text))
	return mac.Sum(nil)
}

var saltEncoding = base32.StdEncoding.WithPadding(base32.NoPadding) // as rand.Text, which makes real salts

// Credential returns a stored credential, or a stable decoy that no password matches.
func (v *verifier) Credential(id auth.CredentialID) auth.Credential {
	if c, ok := v.credentials()[id]; ok {
		return c
	}
	salt := saltEncoding.AppendEncode(nil, v.mac(id.Mechanism.String()+id.User))[:26]
	return auth.Credential{CredentialID: id, Iterations: auth.MinIterations, Salt: salt}.WithSaltedPassword([]byte(rand.Text()))
}

// fingerprint changes with the password of a user. It covers only the salts, so a token that carries it reveals nothing.
func (v *verifier) fingerprint(user string) string {
	h, all := sha256.New(), v.credentials()
	for _, m := range auth.SCRAMs() {
		h.Write(all[auth.CredentialID{User: user, Mechanism: m}].Salt)
		h.Write([]byte{0})
	}
	return saltEncoding.EncodeToString(h.Sum(nil)[:10])
}

// proof binds a password to the stored credentials of a user.
func (v *verifier) proof(user, password string) []byte {
	var keys []byte
	all := v.credentials()
	for _, m := range auth.SCRAMs() {
		keys = append(append(keys, all[auth.CredentialID{User: user, Mechanism: m}].StoredKey...), 0)
	}
	return v.mac(string(v.mac(string(keys))) + password)
}

// verifiedBefore reports, without hashing it, whether a password is known to be the user's.
func (v *verifier) verifiedBefore(user, password string) bool {
	proof := v.proof(user, password)
	last, ok := v.verified.Load(user)
	return ok && hmac.Equal(last.([]byte), proof)
}

// VerifyPassword returns [sasl.ErrInvalidCredentials] unless the password is the user's.
func (v *verifier) VerifyPassword(ctx context.Context, user, password string) error {
	if v.verifiedBefore(user, password) {
		return nil
	}
	select {
	case v.hashing <- struct{}{}:
		defer func() { <-v.hashing }()
	case <-ctx.Done():
		return auth.ErrUnavailable
	}
	proof := v.proof(user, password) // before the credentials are read, so that a change in between voids it
	for _, m := range auth.SCRAMs() {
		if v.Credential(auth.CredentialID{User: user, Mechanism: m}).Matches(password) {
			v.verified.Store(user, proof)
			return nil
		}
	}
	return sasl.ErrInvalidCredentials
}

// VerifyToken returns the grant of an OAuth access token.
func (v *verifier) VerifyToken(ctx context.Context, token string) (oauth.Grant, error) {
	if v.oauth == nil {
		return oauth.Grant{}, errors.New("the token was not issued by this cluster")
	}
	return v.oauth.Verify(ctx, token)
}
