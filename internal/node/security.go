package node

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/certs"
	"github.com/tidemark-io/tidemark/internal/service/security/policy"
)

// openTransport reads the certificates, which the first listener needs.
func (n *adminStage) openTransport(context.Context) error {
	c := n.config
	transport, err := security.NewTransport(c.Security, c.Protocols(), n.log)
	if err != nil {
		return fmt.Errorf("%v", err) // not wrapped: callers take a file error for one of the data directory
	}
	expiry := func() time.Time { return certs.FirstExpiry(transport.CertificateExpiry(), c.MetaStore.Cert) }
	n.transport, n.securityEvents = transport, observe.Security(n.env.Reg, n.log, expiry)
	return nil
}

// openSecurity reads the users, ACLs and quotas, and the keys of the other nodes.
func (n *metaStage) openSecurity() (err error) {
	c := n.config
	n.security, err = security.New(security.Options{
		Transport: n.transport, Meta: n.meta, NodeID: c.NodeID, Log: n.log, Now: c.Now, Events: n.securityEvents,
		PlaintextPeers: auth.ProtocolOf(c.Kafka[0].Listen) == auth.Plaintext,
	})
	return err
}

// followSecurity stores the node's key and first user, and keeps the users, ACLs and quotas current.
func (n *metaStage) followSecurity(ctx context.Context) error {
	if err := n.security.Register(ctx); err != nil {
		return err
	}
	loop := n.reconciler.Add("security", func(context.Context, *meta.State) error {
		n.refreshPolicy()
		return nil
	})
	n.undo("security", loop.Stop)
	return nil
}

func (n *metaStage) refreshPolicy() {
	if err := n.security.Policy().Refresh(); err != nil {
		n.fail(fmt.Errorf("node: reading users and ACLs: %w", err))
	}
}

// gate returns the gate of a listener, and logs who may enter it.
func (n *metaStage) gate(kind security.Kind, listener string, bound net.Addr) *security.Gate {
	gate := n.security.Gate(kind, auth.ProtocolOf(listener))
	n.logAccess(kind, gate.Endpoint, bound)
	return gate
}

func (n *adminStage) logAccess(kind security.Kind, e *security.Endpoint, bound net.Addr) {
	level, text := slog.LevelInfo, "listener access"
	if n.transport.EnforcesACLs() && !e.EnforcesACLs() {
		level, text = slog.LevelWarn, "a listener bypasses the ACLs of the others"
	}
	n.log.Log(n.env.Life, level, text, "listener", kind, "address", bound, "access", e.String())
}

// Policy reads the users, ACLs and quotas of the data directory.
func (s *Store) Policy() (*policy.Store, error) { return policy.Open(s.meta, s.base.log) }

// clusterPolicy waits until a change is in force on every live node, so that a new user can log in anywhere at once.
type clusterPolicy struct {
	*policy.Store
	n *metaStage
}

// Apply implements broker.Policy.
func (p clusterPolicy) Apply(ctx context.Context, by string, change auth.Change) error {
	err := p.Store.Apply(ctx, by, change)
	if err == nil && p.n.cluster != nil {
		p.n.cluster.Propagate(ctx)
	}
	return err
}
