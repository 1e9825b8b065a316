package security

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// Protocol returns the security protocol of the listener.
func (g *Gate) Protocol() auth.Protocol { return g.protocol }

// Unencrypted is [Gate.Handshake] for a client that has declined TLS, in a protocol that negotiates it.
func (g *Gate) Unencrypted(remote net.Addr) (*auth.Session, error) {
	host := auth.HostOf(remote)
	if g.protocol.TLS() {
		return nil, g.failed("TLS", "", host, errors.New("the client sent plaintext to a TLS listener"))
	}
	return g.unidentified(host), nil
}

// AuthenticatePassword is [Gate.Authenticate] for a protocol that has only a user and a password. A token may be the password, and
// then decides who the user is. The listener must be one of SASL.
func (g *Gate) AuthenticatePassword(ctx context.Context, remote net.Addr, user, password string) (*auth.Session, error) {
	host := auth.HostOf(remote)
	if g.isToken(password) || !g.config.acceptsPasswords() {
		return g.bearer(ctx, host, password)
	}
	l := &login{gate: g, host: host}
	if err := l.VerifyPassword(ctx, user, password); err != nil {
		return nil, g.failed("password", user, host, err)
	}
	return l.session(user, time.Time{}), nil
}

func (g *Gate) isToken(secret string) bool {
	isJWT := strings.HasPrefix(secret, "eyJ") && strings.Count(secret, ".") == 2 // its header is a JSON object in base64
	return IsAPIToken(secret) || strings.HasPrefix(secret, tokenPrefix) || (isJWT && g.config.acceptsTokens())
}
