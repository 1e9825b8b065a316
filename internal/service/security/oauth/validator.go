// Package oauth validates OAuth 2 access tokens that are signed JWTs, against the JWKS of their issuer.
package oauth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/tidemark-io/tidemark/internal/base/ratelog"
)

// Config says which tokens are accepted.
type Config struct {
	// JWKSURL locates the issuer's public keys: https://, file://, or http:// on a loopback address.
	JWKSURL string
	// Issuer must equal the claim iss.
	Issuer string
	// Audiences must have one value of the claim aud.
	Audiences []string
	// UserClaim holds the user name. The default is "sub".
	UserClaim string
}

// Validate reports what is missing or wrong. The zero Config, which turns OAuth off, is valid.
func (c Config) Validate() error {
	switch {
	case c.JWKSURL == "" && c.Issuer == "" && len(c.Audiences) == 0:
		return nil
	case c.JWKSURL == "" || c.Issuer == "" || len(c.Audiences) == 0:
		return errors.New("OAuth needs all of sasl.oauthbearer.jwks.endpoint.url, sasl.oauthbearer.expected.issuer and " +
			"sasl.oauthbearer.expected.audience")
	}
	_, err := parseLocation(c.JWKSURL)
	return err
}

// Validator validates tokens. It is safe for concurrent use.
type Validator struct {
	config Config
	keys   *keySet
}

// New returns a validator. A key file is read at once. A remote key set is fetched with the first token, so that an outage of
// the issuer does not stop the server from starting.
func New(c Config, log *slog.Logger) (*Validator, error) {
	location, err := parseLocation(c.JWKSURL)
	if err != nil {
		return nil, err
	}
	keys := &keySet{location: location, log: ratelog.New(log), fetching: make(chan struct{}, 1)}
	if location.Scheme == "file" {
		if _, err := keys.fetch(context.Background()); err != nil {
			return nil, fmt.Errorf("reading the JWKS: %w", err)
		}
	}
	c.UserClaim = cmp.Or(c.UserClaim, "sub")
	return &Validator{c, keys}, nil
}

// algorithms excludes "none" and HMAC, with which anyone who knows the public key could sign.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

// clockSkew is how far the issuer's clock may be ahead.
const clockSkew = 30 * time.Second

// Grant is what a valid token proves.
type Grant struct {
	User    string
	Expires time.Time
	// Withdrawn reports whether the issuer has withdrawn the key that signed the token. It does not block, and learns of a
	// withdrawal shortly after the first call that finds the keys five minutes old.
	Withdrawn func() bool
}

// Verify returns the grant of a valid token. Errors are fit for the client and never quote the token; they match
// auth.ErrUnavailable if the keys could not be fetched.
func (v *Validator) Verify(ctx context.Context, token string) (Grant, error) {
	parsed, err := jwt.ParseSigned(token, algorithms)
	if err != nil {
		return Grant{}, errors.New("the token is not a JWT signed with a public-key algorithm")
	}
	keys, err := v.keys.find(ctx, parsed.Headers[0].KeyID)
	if err != nil {
		return Grant{}, err
	}
	var claims jwt.Claims
	var all map[string]any
	signer := slices.IndexFunc(keys, func(k signingKey) bool { return parsed.Claims(k.Key, &claims, &all) == nil })
	if signer < 0 {
		return Grant{}, errors.New("the token's signature matches no key of the issuer")
	}
	user, _ := all[v.config.UserClaim].(string)
	switch now := time.Now(); {
	case claims.Expiry == nil:
		err = errors.New("the token has no expiry")
	case !now.Before(claims.Expiry.Time()):
		err = errors.New("the token has expired")
	case now.Add(clockSkew).Before(claims.NotBefore.Time()):
		err = errors.New("the token is not valid yet")
	case claims.Issuer != v.config.Issuer:
		err = errors.New("the token is from another issuer")
	case !slices.ContainsFunc(v.config.Audiences, claims.Audience.Contains):
		err = errors.New("the token is for another audience")
	case user == "":
		err = fmt.Errorf("the token has no claim %q", v.config.UserClaim)
	default:
		thumbprint := keys[signer].thumbprint
		return Grant{user, claims.Expiry.Time(), func() bool { return v.keys.withdrawn(thumbprint) }}, nil
	}
	return Grant{}, err
}
