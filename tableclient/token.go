package tableclient

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// CreateToken makes an API token with a part of the caller's rights. Only this result has its secret.
func (c *Client) CreateToken(ctx context.Context, body protocol.CreateToken) (protocol.Token, error) {
	var result protocol.Token
	_, err := c.action(ctx, flightrpc.ActionCreateToken, body, &result)
	return result, err
}

// ListTokens returns the API tokens that the caller may revoke, ordered by name.
func (c *Client) ListTokens(ctx context.Context) ([]protocol.Token, error) {
	var result flightrpc.Tokens
	_, err := c.action(ctx, flightrpc.ActionListTokens, struct{}{}, &result)
	return result.Tokens, err
}

// RevokeToken deletes an API token, and ends the calls that use it.
func (c *Client) RevokeToken(ctx context.Context, name string) error {
	_, err := c.action(ctx, flightrpc.ActionRevokeToken, protocol.Named{Name: name}, &struct{}{})
	return err
}
