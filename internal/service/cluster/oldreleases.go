package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// excludeOldReleases makes sure that no node from before the previous release runs beside this one, or can come back. Unlike
// [meta.Member.Upgrade] it does not wait for nodes that are down, or the first node of a stopped cluster could never start.
func excludeOldReleases(ctx context.Context, member *meta.Member, wait time.Duration) error {
	err := member.AwaitLevel(ctx, meta.OldestLevel, wait)
	refusal, isRefused := errors.AsType[*meta.LevelError](err)
	if !isRefused {
		return err
	}
	var versions []string
	for _, node := range refusal.Behind {
		versions = append(versions, fmt.Sprintf("node %d is running version %q", node.Node, node.Build))
	}
	return fmt.Errorf("this release joins a running cluster only if every node has release 0.11.0 or later, but %s: "+
		"upgrade every node to 0.11.0 first, or stop all nodes and start them with this release", strings.Join(versions, ", "))
}
