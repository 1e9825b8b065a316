package meta

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

const levelRetryInterval = 250 * time.Millisecond

// RaiseLevel admits commands up to a level into the log, if every live node understands them. [*LevelError] says which
// do not.
func (m *Member) RaiseLevel(ctx context.Context, level Level) error {
	if m.log.View().admits(level) {
		return nil
	}
	if err := m.announce(ctx); err != nil {
		return err
	}
	live, err := m.log.Live(ctx)
	if err != nil {
		return err
	}
	if err := m.log.CatchUp(ctx); err != nil {
		return err
	}
	// An older node cannot read the command even if it is rejected, so it must not be proposed in vain.
	if err := m.log.View().checkUnderstood(level, live); err != nil {
		return err
	}
	_, err = m.log.Do(ctx, RaiseLevel{Level: level, Nodes: slices.Sorted(maps.Keys(live))})
	if errors.Is(err, LevelTooLow) {
		return &LevelError{Needs: level, Level: m.log.View().Level(), Behind: m.log.View().behind(level, live)}
	}
	return err
}

// AwaitLevel is [Member.RaiseLevel], repeated for a time while a live node is behind. A node that is starting is live before it
// announces its level, and one that was killed stays live until its key expires.
func (m *Member) AwaitLevel(ctx context.Context, level Level, wait time.Duration) error {
	for left := wait; ; left -= levelRetryInterval {
		err := m.RaiseLevel(ctx, level)
		if _, isBehind := errors.AsType[*LevelError](err); !isBehind || left <= 0 {
			return err
		}
		if backoff.Sleep(ctx, levelRetryInterval) != nil {
			return err
		}
	}
}

// Upgrade raises the log to [NewestLevel] if every live node and every registered broker understands it; otherwise the error
// is a [*LevelError]. Brokers count while they are down, so that an outage during a rolling upgrade does not lock out the
// nodes that still have the old version.
func (m *Member) Upgrade(ctx context.Context) error {
	view := m.log.View()
	if view.admits(NewestLevel) {
		return nil
	}
	brokers := map[int32]Live{}
	for b := range view.Brokers() {
		if b.ID != m.o.Node {
			announced, _ := treeGet(view.levels, b.ID)
			brokers[b.ID] = Live{Node: b.ID, Build: announced.Build}
		}
	}
	if err := view.checkUnderstood(NewestLevel, brokers); err != nil {
		return err
	}
	return m.RaiseLevel(ctx, NewestLevel)
}

// checkUnderstood returns a [*LevelError] if some of the nodes have not announced a level.
func (s *State) checkUnderstood(level Level, nodes map[int32]Live) error {
	if behind := s.behind(level, nodes); len(behind) > 0 {
		return &LevelError{Needs: level, Level: s.level, Behind: behind}
	}
	return nil
}

func (s *State) behind(level Level, nodes map[int32]Live) (behind []NodeLevel) {
	for _, node := range slices.Sorted(maps.Keys(nodes)) {
		if l := s.nodeLevel(node); l < level {
			behind = append(behind, NodeLevel{Node: node, Level: l, Build: nodes[node].Build})
		}
	}
	return behind
}
