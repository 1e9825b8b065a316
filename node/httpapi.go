package node

import (
	"errors"
	"fmt"
	"maps"

	"github.com/tidemark-io/tidemark/admin"
	"github.com/tidemark-io/tidemark/internal/httpapi/tokens"
	"github.com/tidemark-io/tidemark/internal/table/flightserver"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (c Config) checkOrigins() error {
	for _, origin := range c.HTTPOrigins {
		if c.HTTP == "" {
			return errors.New("http-origins is set, but the HTTP listener is off")
		}
		if !admin.IsOrigin(origin) {
			return fmt.Errorf("http-origins takes origins such as https://shop.example.com, without a path or a default port, not %q", origin)
		}
	}
	return nil
}

// openTokens adds the Flight actions that manage API tokens.
func (n *Node) openTokens(actions map[string]flightserver.Action) {
	s := &tokens.Service{Security: n.security, Propagate: n.propagate, Log: n.log}
	n.tokens = s
	maps.Copy(actions, map[string]flightserver.Action{
		protocol.ActionCreateToken: flightserver.NewAction("Create an API token: {name, write, read, lifetime_ms, webhook, signing_secrets}", s.Create),
		protocol.ActionListTokens:  flightserver.NewAction("List the API tokens: {}", s.List),
		protocol.ActionRevokeToken: flightserver.NewAction("Delete an API token: {name}", s.Revoke),
	})
}
