package coordinator

import (
	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/partition/rewind"
)

// followRewinds moves the offsets of an answer that were committed before their partition lost records. A consumer waits while a rewind
// is pending. A request for all offsets is an administrator's, and gets them as they are stored.
func (s *Shard) followRewinds(g *group, r *Fetch, a *FetchAnswer) *FetchAnswer {
	for _, topic := range a.Topics {
		for i := range topic.Partitions {
			p := &topic.Partitions[i]
			if p.Offset < 0 {
				continue
			}
			history := s.config.Rewinds(topic.Topic, p.Partition)
			if history.IsPending && !r.All {
				return &FetchAnswer{Err: ErrLoading}
			}
			if moved := history.Offset(p.Offset, g.offsets[topic.Topic][p.Partition].CommitMs); moved != p.Offset {
				p.Offset, p.LeaderEpoch = moved, -1
			}
		}
	}
	return a
}

// isRewound reports whether a stored offset is no longer answered as it is.
func (s *Shard) isRewound(r OffsetRecord, o *stored) bool {
	return s.config.Rewinds(r.Topic, r.Partition).Offset(o.Offset.Offset, o.CommitMs) != o.Offset.Offset
}

// shareRewinds returns the history of a partition. A topic that this node does not know yet may have any rewind.
func (s *Shard) shareRewinds(id assignor.Partition) rewind.History {
	name, exists := s.config.Topics.NameOf(id.Topic)
	if !exists {
		return rewind.History{IsPending: true}
	}
	return s.config.Rewinds(name, id.Index)
}
