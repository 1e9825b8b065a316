package cluster

import (
	"context"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/cluster/clusterstatus"
	"github.com/tidemark-io/tidemark/partition"
)

// Voters is the membership of an etcd that runs inside the nodes.
type Voters interface {
	// Status asks the members, within a few seconds.
	Status(ctx context.Context) clusterstatus.Quorum
	// Remove removes a node's member, and reports whether it had one.
	Remove(ctx context.Context, node int32) (bool, error)
}

// checkQuorumWithout refuses the removal of a node that the embedded etcd needs.
func (m *Member) checkQuorumWithout(ctx context.Context, node int32) error {
	if m.o.Voters == nil {
		return nil
	}
	if err := m.o.Voters.Status(ctx).CheckRemove(node); err != nil {
		return fmt.Errorf("%w: %w", partition.ErrInvalidArgument, err)
	}
	return nil
}

// removeVoter reports whether the node had a member in an embedded etcd.
func (m *Member) removeVoter(ctx context.Context, node int32) (bool, error) {
	if m.o.Voters == nil {
		return false, nil
	}
	removed, err := m.o.Voters.Remove(ctx, node)
	if err != nil {
		return false, fmt.Errorf("node %d may still be a voter of etcd; remove it again: %w", node, err)
	}
	return removed, nil
}
