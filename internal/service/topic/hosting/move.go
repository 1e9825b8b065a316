package hosting

import (
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/movestate"
)

// watchMove returns [partition.Options].Move for the logs of a topic. A call costs two lookups in the metadata.
func (s *Set) watchMove(id meta.TopicID) func() partition.MoveState {
	key := movestate.Key(id)
	var last atomic.Pointer[movestate.Move]
	return func() partition.MoveState {
		view := s.meta.View()
		if _, moved := view.ObjectTopicTable(id); moved {
			return partition.MoveFenced
		}
		kv, moving := view.Get(key)
		if !moving {
			return partition.NotMoving
		}
		move := last.Load()
		if move == nil || move.Version != kv.Version {
			move = new(movestate.Decode(id, kv))
			last.Store(move)
		}
		if move.Fenced {
			return partition.MoveFenced
		}
		return partition.MoveCopying
	}
}

// dropMoved closes the logs of a topic that the metadata has on object storage now, and schedules the removal of their
// directories. It returns the topic without them.
func (s *Set) dropMoved(id meta.TopicID, h *hosted, delay time.Duration) *hosted {
	s.env.Log.Info("a topic has moved to object storage; its replicas here are deleted", "topic", h.name)
	dirs, err := s.retireLogs(id, h)
	if err != nil {
		s.env.Log.Error("directories of a moved topic could not be removed; the next start tries again", "topic", h.name, "error", err)
	}
	s.removeLater(dirs, nil, delay)
	s.notifyReplication()
	return &hosted{name: h.name}
}
