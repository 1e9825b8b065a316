package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
)

// excludeOldReleases makes sure that no node from before the previous release runs beside this one, or can come back. Unlike
// [meta.Member.Upgrade] it does not wait for nodes that are down, or the first node of a stopped cluster could never start.
//
// Releases 0.9.0 and 0.10.0 have the same level. So only the next level keeps out a node of 0.9.0.
func excludeOldReleases(ctx context.Context, log *meta.Log, member *meta.Member, wait time.Duration) error {
	level := meta.OldestLevel
	old := oldBrokers(log.View())
	if len(old) > 0 {
		level = meta.LevelRelease0110
	}
	err := member.AwaitLevel(ctx, level, wait)
	refusal, isRefused := errors.AsType[*meta.LevelError](err)
	if !isRefused {
		return err
	}
	facts := runningVersions(refusal)
	for _, node := range old {
		facts = append(facts, fmt.Sprintf("node %d was last started with a release before 0.10.0", node))
	}
	return fmt.Errorf("this release joins a running cluster only if every node has release 0.10.0 or later, but %s: "+
		"upgrade every node to 0.10.0 first, or stop all nodes and start them with this release", strings.Join(facts, ", "))
}

// runningVersions describes the nodes that keep a level from rising.
func runningVersions(refusal *meta.LevelError) (facts []string) {
	for _, node := range refusal.Behind {
		facts = append(facts, fmt.Sprintf("node %d is running version %q", node.Node, node.Build))
	}
	return facts
}

// oldBrokers returns the brokers, live or not, whose last process was of a release before 0.10.0.
func oldBrokers(view *meta.State) (old []int32) {
	isCurrent := map[int32]bool{}
	for node := range view.NodeLevels() { // one that is starting has not reported its abilities yet
		isCurrent[node.Node] = node.Level >= meta.LevelRelease0110
	}
	for b := range view.Brokers() {
		if !isCurrent[b.ID] && !placement.LastAbilities(view, b.ID).Loads {
			old = append(old, b.ID)
		}
	}
	return old
}
