package console

import "github.com/tidemark-io/tidemark/tableclient/protocol"

// The service checks the caller's rights, and writes the audit log.

func (r *request) listTokens() (any, error) { return r.node.Tokens.List(r.ctx, struct{}{}) }

func (r *request) createToken() (any, error) {
	var body protocol.CreateToken
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	body.Name = r.name
	return r.node.Tokens.Create(r.ctx, body)
}

func (r *request) revokeToken() (any, error) {
	if err := r.confirmed(); err != nil {
		return nil, err
	}
	return r.node.Tokens.Revoke(r.ctx, protocol.Named{Name: r.name})
}
