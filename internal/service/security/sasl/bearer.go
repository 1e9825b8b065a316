package sasl

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// bearer is RFC 7628. A bad token is answered with a challenge, and the exchange fails when the client acknowledges it.
type bearer struct {
	verifier Verifier
	rejected error
}

const invalidToken = `{"status":"invalid_token"}`

// Step implements [Exchange].
func (b *bearer) Step(ctx context.Context, message []byte) (Result, error) {
	if b.rejected != nil {
		return Result{}, b.rejected
	}
	authzid, token, ok := parseBearer(string(message))
	if !ok {
		return Result{}, errMalformed
	}
	user, expires, err := b.verifier.VerifyToken(ctx, token)
	switch {
	case errors.Is(err, auth.ErrUnavailable):
		return Result{}, err
	case err != nil:
		b.rejected = fmt.Errorf("%s: %w", invalidToken, err)
		return Result{Reply: []byte(invalidToken), Rejected: err}, nil
	case authzid != "" && authzid != user:
		return Result{User: user}, errImpersonation
	}
	return Result{Done: true, User: user, Expires: expires}, nil
}

var unescapeName = strings.NewReplacer("=2C", ",", "=3D", "=")

// parseBearer parses "n,[a=authzid],^Aauth=Bearer TOKEN^A[key=value^A]^A". Other keys are ignored, as the RFC asks. In place of
// "n" a client may send "y": it supports channel binding, and believes that the server does not.
func parseBearer(message string) (authzid, token string, ok bool) {
	header, pairs, _ := strings.Cut(message, ",\x01")
	binding, authzid, ok := strings.Cut(header, ",")
	if !ok || (binding != "n" && binding != "y") || !strings.HasSuffix(pairs, "\x01\x01") {
		return "", "", false
	}
	for pair := range strings.SplitSeq(pairs, "\x01") {
		if value, found := strings.CutPrefix(pair, "auth="); found {
			scheme, token, _ := strings.Cut(value, " ")
			return unescapeName.Replace(strings.TrimPrefix(authzid, "a=")), strings.TrimSpace(token), strings.EqualFold(scheme, "Bearer")
		}
	}
	return "", "", false
}
