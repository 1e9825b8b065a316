// Package sqlforward lends the SQL workers of a node to the nodes of its cluster that have none.
//
// Only the worker is remote. It reads with the rights of the caller, and the caller's node checks its replies and stores the rows
// of a write, as it would for a worker of its own.
package sqlforward

import (
	"context"
	"encoding/json"
	"errors"

	"google.golang.org/grpc/metadata"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Action is the Flight action whose body is a [Request], and whose results are the replies of [sqlpool.Pool.Serve].
const Action = "run_statement"

// clientIDHeader names the client in quotas.
const clientIDHeader = "client-id"

// Request is a statement and whom it runs for.
type Request struct {
	Caller    security.Caller `json:"caller"`
	ClientID  string          `json:"client_id,omitempty"`
	Statement json.RawMessage `json:"statement"`
}

// Peers reaches the Flight listeners of other nodes.
type Peers interface {
	Stream(ctx context.Context, node protocol.Node, appliedIndex uint64, action string, body any, receive func([]byte) error) error
}

// Client sends statements to other nodes. It is safe for concurrent use.
type Client struct {
	NodeID   int32
	Meta     *meta.Log
	Peers    Peers
	Security *security.Service
	// NeedsRemoteSQL restricts it to nodes whose workers may run statements from other machines.
	NeedsRemoteSQL bool
}

// Forward is a [sqlpool.ForwardFunc].
func (c Client) Forward(ctx context.Context, statement []byte, receive func([]byte) error) error {
	session := auth.FromContext(ctx)
	view := c.Meta.View()
	b, found := view.Broker(c.choose(view, session.UserName()))
	if !found {
		return sqlpool.ErrOff
	}
	request := Request{Caller: c.Security.CallerOf(session), Statement: statement}
	if ids := metadata.ValueFromIncomingContext(ctx, clientIDHeader); len(ids) > 0 {
		request.ClientID = ids[len(ids)-1]
	}
	err := c.Peers.Stream(ctx, protocol.Node{ID: b.ID, Address: b.Flight}, view.Index(), Action, request, func(reply []byte) error {
		if err := auth.Recheck(ctx); err != nil { // only this node knows when the session ends
			return err
		}
		return receive(reply)
	})
	if err != nil && tableservice.KindOf(err) == tableservice.Unavailable {
		return tableservice.Errorf(tableservice.Unavailable, "the statement was forwarded to the SQL workers of node %d: %v", b.ID, err)
	}
	return err
}

// choose gives each user one node, where a worker of that user may be idle.
func (c Client) choose(view *meta.State, user string) int32 {
	byUser := supervisor.IngestionRank("sql/" + user)
	return supervisor.Owner(view, c.NodeID, func(b meta.Broker) (uint64, bool) {
		score, eligible := byUser(b)
		abilities, _ := placement.AbilitiesOf(view, b)
		isAllowed := abilities.RemoteSQL || !c.NeedsRemoteSQL
		return score, eligible && b.ID != c.NodeID && abilities.SQL && isAllowed
	})
}

// Server runs the statements of other nodes.
type Server struct {
	// Pool is nil if workers are off.
	Pool     *sqlpool.Pool
	Security *security.Service
}

// Serve answers [Action]. A request can name any user, so ClusterAction is not enough: the sender must be exempt from ACLs, as nodes are.
func (s Server) Serve(ctx context.Context, request Request, send func([]byte) error) error {
	if !auth.FromContext(ctx).Unrestricted() {
		return tableservice.Errorf(tableservice.Denied, "only nodes and super users may run a statement for another user")
	}
	ctx = auth.NewContext(auth.WithoutSession(ctx), s.Security.SessionFor(request.Caller))
	ctx = metadata.NewIncomingContext(ctx, metadata.Pairs(clientIDHeader, request.ClientID))
	err := sqlpool.ErrOff
	if s.Pool != nil {
		err = s.Pool.Serve(ctx, request.Statement, func(reply []byte) error {
			if err := auth.Recheck(ctx); err != nil {
				return err
			}
			return send(reply)
		})
	}
	if _, cannotStart := errors.AsType[*sqlpool.StartError](err); cannotStart || errors.Is(err, sqlpool.ErrOff) {
		return tableservice.Errorf(tableservice.Unavailable, "%v", err) // the sender will soon see that in the metadata
	}
	return err
}
