package tier

import (
	"context"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/base/readcache"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// State implements [partition.Tier].
func (m *Manager) State(ctx context.Context, l *partition.Log, at partition.Position) (kafkalog.TierState, error) {
	type key struct {
		log *partition.Log
		at  partition.Position
	}
	return readcache.Get(ctx, m.cache, readcache.Request[kafkalog.TierState]{
		Key: key{l, at},
		Load: func(ctx context.Context) (kafkalog.TierState, int64, error) {
			return m.replica(l).loadState(ctx, at.LogEnd)
		},
	})
}

// loadState goes by the checkpoint, since a follower that is behind cannot tell which objects are of the leader's history.
func (r *replica) loadState(ctx context.Context, after int64) (state kafkalog.TierState, size int64, err error) {
	state.End = r.manager.End(r.log)
	objects, err := r.manager.list(ctx, r.key)
	if err != nil {
		return state, 0, err
	}
	var last *segment
	for _, s := range objects {
		if s.end == state.End && (last == nil || s.epoch > last.epoch) {
			last = &s
		}
	}
	if last == nil || state.End <= after {
		return state, 0, fmt.Errorf("no recorded segment under %s ends after offset %d", r.manager.objectPrefix(r.key), after)
	}
	x, size, err := r.indexRequest(*last).Load(ctx)
	if err == nil {
		state.Epochs, state.Snapshot = x.epochs, x.snapshot
	}
	return state, size, err
}
