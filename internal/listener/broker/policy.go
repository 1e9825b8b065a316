package broker

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

var errSecurityDisabled = &codedError{codeSecurityDisabled, "No Authorizer is configured: no listener of this server enforces ACLs."}

// noPolicy stands in for a missing [backend.Policy].
type noPolicy struct{}

// ACLs returns none.
func (noPolicy) ACLs() *auth.Index { return auth.NewIndex(nil) }

// Credentials returns none.
func (noPolicy) Credentials() auth.Credentials { return nil }

// Quotas returns none.
func (noPolicy) Quotas() quota.Table { return nil }

// Apply refuses.
func (noPolicy) Apply(context.Context, string, auth.Change) error { return errSecurityDisabled }

func (c *call) changePolicy(change auth.Change) error {
	if change.Empty() {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.conn.ctx, alterTimeout)
	defer cancel()
	return c.server.options.Policy.Apply(ctx, auth.User(c.session.UserName()), change)
}

// mayChangeACLs returns the error for every item of a request that creates or deletes ACLs, or nil.
func (c *call) mayChangeACLs() error {
	if !c.server.options.EnforcesACLs {
		return errSecurityDisabled
	}
	return c.authorize(auth.Alter, auth.Cluster())
}

// withCode gives an error, unless it is nil, the code to answer it with.
func withCode(code int16, err error) error {
	if err == nil {
		return nil
	}
	return &codedError{code, err.Error()}
}
