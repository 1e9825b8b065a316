package registryclient

import (
	"context"
	"net/http"
	"net/url"

	"github.com/tidemark-io/tidemark/internal/format/schema/compat"
)

// Compatibility returns the level that applies to a subject: its own, or else the registry's.
func (c *Client) Compatibility(ctx context.Context, subject string) (compat.Level, error) {
	var config struct {
		Level compat.Level `json:"compatibilityLevel"`
	}
	err := c.do(ctx, http.MethodGet, "/config/"+url.PathEscape(subject)+"?defaultToGlobal=true", nil, &config)
	return config.Level, err
}
