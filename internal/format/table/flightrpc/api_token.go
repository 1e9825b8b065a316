package flightrpc

import "github.com/tidemark-io/tidemark/tableclient/protocol"

// The actions on API tokens.
const (
	ActionCreateToken = "create_token"
	ActionListTokens  = "list_tokens"
	ActionRevokeToken = "revoke_token"
)

// Tokens is the result of list_tokens.
type Tokens struct {
	Tokens []protocol.Token `json:"tokens"`
}
