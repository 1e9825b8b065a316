package security

import (
	"crypto/ed25519"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// A session token is what a Flight handshake gives for a password: tokenPrefix and a JWT signed with the node's key. Every node
// can verify it, and nobody can make one from the metadata alone.
const (
	tokenPrefix   = "tm1."
	tokenLifetime = 24 * time.Hour
)

type tokenClaims struct {
	User     string `json:"sub"`
	Expiry   int64  `json:"exp"`
	Node     int32  `json:"node"`
	Password string `json:"cred"` // the fingerprint of the user's credentials
}

// Exchange returns the Authorization header for the later calls of a session that [Gate.Authenticate] made from the given header.
// Only a password yields a new token, so a stolen token cannot be renewed.
func (g *Gate) Exchange(s *auth.Session, authorization string) (string, error) {
	scheme, _, _ := strings.Cut(authorization, " ")
	switch {
	case s.TokenScope() != nil: // a session token would have all the rights of its creator
		return "Bearer " + apiTokenIn(authorization), nil
	case !g.protocol.SASL() || s == nil || s.IsNode():
		return "", errors.New("this listener takes no password or token (" + g.String() + ")")
	case !strings.EqualFold(scheme, "Basic"):
		return authorization, nil
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: g.service.identity.private}, nil)
	if err != nil {
		return "", err
	}
	user := s.UserName()
	claims := tokenClaims{user, time.Now().Add(tokenLifetime).Unix(), g.service.options.NodeID, g.service.verifier.fingerprint(user)}
	token, err := jwt.Signed(signer).Claims(claims).Serialize()
	return "Bearer " + tokenPrefix + token, err
}

// parseSessionToken returns the claims of a token that a node has signed.
func (s *Service) parseSessionToken(token string) (claims tokenClaims, err error) {
	parsed, err := jwt.ParseSigned(strings.TrimPrefix(token, tokenPrefix), []jose.SignatureAlgorithm{jose.EdDSA})
	if err == nil {
		err = parsed.UnsafeClaimsWithoutVerification(&claims) // to find the key
	}
	if err != nil || !slices.ContainsFunc(s.Policy().NodeKeys(claims.Node), func(k ed25519.PublicKey) bool { return parsed.Claims(k) == nil }) {
		return tokenClaims{}, errors.New("the session token is not valid: log in again")
	}
	return claims, nil
}

func (s *Service) checkSessionToken(claims tokenClaims) error {
	switch {
	case time.Now().After(time.Unix(claims.Expiry, 0)):
		return errors.New("the session token has expired: log in again")
	case claims.Password != s.verifier.fingerprint(claims.User) || !s.Policy().Credentials().HasUser(claims.User):
		return errors.New("the user was deleted or has a new password: log in again")
	}
	return nil
}
