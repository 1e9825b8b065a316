package authtest

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"maps"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/tidemark-io/tidemark/internal/service/security/oauth"
)

// Issuer signs OAuth access tokens.
type Issuer struct {
	Config oauth.Config // accepts its tokens
	JWKS   []byte

	signer jose.Signer
}

// NewIssuer creates a key and writes its JWKS to dir, in place of an earlier one.
func NewIssuer(dir string) *Issuer {
	key := jose.JSONWebKey{Key: newKey(), KeyID: rand.Text(), Use: "sig"}
	jwks := must(json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{key.Public()}}))
	return &Issuer{
		Config: oauth.Config{JWKSURL: "file://" + write(dir, "jwks.json", jwks), Issuer: "test-issuer", Audiences: []string{"tidemark"}},
		JWKS:   jwks,
		signer: must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key}, nil)),
	}
}

// Token returns a token that is valid for an hour, unless the given claims say otherwise.
func (i *Issuer) Token(user string, overrides map[string]any) string {
	now := time.Now().Unix()
	claims := map[string]any{"sub": user, "iss": i.Config.Issuer, "aud": i.Config.Audiences[0], "iat": now, "exp": now + 3600}
	maps.Copy(claims, overrides)
	return must(jwt.Signed(i.signer).Claims(claims).Serialize())
}

// Unsigned returns the claims of a token under the algorithm "none".
func Unsigned(token string) string {
	return base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + strings.Split(token, ".")[1] + "."
}
