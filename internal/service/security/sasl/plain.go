package sasl

import (
	"context"
	"strings"
)

// plain is RFC 4616: one message, "authzid NUL user NUL password".
type plain struct{ verifier Verifier }

// Step implements [Exchange].
func (p plain) Step(ctx context.Context, message []byte) (Result, error) {
	parts := strings.SplitN(string(message), "\x00", 4)
	if len(parts) != 3 || parts[1] == "" || parts[2] == "" {
		return Result{}, errMalformed
	}
	authzid, user, password := parts[0], strings.Clone(parts[1]), parts[2] // the session must not keep the password alive
	if authzid != "" && authzid != user {
		return Result{User: user}, errImpersonation
	}
	err := p.verifier.VerifyPassword(ctx, user, password)
	return Result{Done: err == nil, User: user}, err
}
