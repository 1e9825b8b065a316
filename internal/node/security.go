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

// openSecurity reads the certificates, which the first listener needs.
func (n *adminStage) openSecurity(context.Context) (err error) {
	c := n.config
	expiry := func() time.Time { return certs.FirstExpiry(n.security.CertificateExpiry(), c.MetaStore.Cert) }
	n.security, err = security.New(security.Options{
		Config: c.Security, Listeners: c.Protocols(), NodeID: c.NodeID, Log: n.log, Now: c.Now,
		Events:         observe.Security(n.env.Reg, n.log, expiry),
		PlaintextPeers: auth.ProtocolOf(c.Kafka[0].Listen) == auth.Plaintext,
	})
	if err != nil {
		return fmt.Errorf("%v", err) // not wrapped: callers take a file error for one of the data directory
	}
	return nil
}

// startSecurity loads users, ACLs and quotas, and keeps them current.
func (n *metaStage) startSecurity(ctx context.Context) error {
	if err := n.security.Start(ctx, n.meta); err != nil {
		return err
	}
	loop := n.reconciler.Add("security", func(context.Context, *meta.State) error {
		n.refreshPolicy()
		return nil
	})
	n.undo("security", loop.Stop)
	return nil
}

func (n *adminStage) refreshPolicy() {
	if err := n.security.Policy().Refresh(); err != nil {
		n.fail(fmt.Errorf("node: reading users and ACLs: %w", err))
	}
}

// gate returns the gate of a listener, and logs who may enter it.
func (n *adminStage) gate(kind security.Kind, listener string, bound net.Addr) *security.Gate {
	gate := n.security.Gate(kind, auth.ProtocolOf(listener))
	level, text := slog.LevelInfo, "listener access"
	if n.security.EnforcesACLs() && !gate.EnforcesACLs() {
		level, text = slog.LevelWarn, "a listener bypasses the ACLs of the others"
	}
	n.log.Log(n.env.Life, level, text, "listener", kind, "address", bound, "access", gate.String())
	return gate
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
