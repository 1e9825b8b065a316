package backend

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

// Policy stores users, ACLs and quotas. All methods are safe for concurrent use, and what they return is read-only.
type Policy interface {
	ACLs() *auth.Index
	Credentials() auth.Credentials
	Quotas() quota.Table

	// Apply stores a valid change made by a principal. When it returns nil, the change is durable and in force on this node.
	Apply(ctx context.Context, by string, change auth.Change) error
}
